package telemetry

import (
	"cmp"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/attribute"
)

// classes holds the configured key prefixes, longest first.
type classes []string

func sorted(names []string) classes {
	c := slices.Clone(names)
	slices.SortStableFunc(c, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return c
}

// of returns the index of the longest class that is a prefix of key, or len(c)
// if none is.
func (c classes) of(key string) int {
	for i, class := range c {
		if strings.HasPrefix(key, class) {
			return i
		}
	}
	return len(c)
}

// name returns the name of class i, or _OTHER if i is len(c).
func (c classes) name(i int) string {
	if i < len(c) {
		return c[i]
	}
	return other
}

// attributes returns the attribute set of each class in index order, followed
// by the set for _OTHER.
func (c classes) attributes(key attribute.Key) []attrs {
	all := make([]attrs, len(c)+1)
	for i := range all {
		all[i] = attrs{key.String(c.name(i))}
	}
	return all
}
