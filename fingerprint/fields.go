package fingerprint

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"
)

// Fields builds a fingerprint from selected fields of a request. Create one
// with [Scheme.Fields]. It is not safe for concurrent use. The methods that add
// a field return the receiver for chaining, and [Fields.Sum] reports their
// errors.
//
// The fingerprint equals the one that [Scheme.JSON] returns for an object with
// the same fields. Field order is ignored, but types are not: the string "1"
// differs from the number 1, and an empty string, null and an absent field are
// all distinct.
//
// There is no method for float64, because its rounding error depends on how the
// value was computed. Pass the number's original text to [Fields.Decimal]
// instead.
type Fields struct {
	scheme *Scheme
	values map[string][]byte // canonical JSON values by field name
	errs   []error
}

// Fields returns an empty set of fields.
func (s *Scheme) Fields() *Fields {
	return &Fields{scheme: s, values: map[string][]byte{}}
}

// String adds a string field. The value, like every field name, must be valid
// UTF-8.
func (f *Fields) String(name, value string) *Fields {
	if !utf8.ValidString(value) {
		return f.reject(name, fmt.Errorf("%w: want UTF-8", ErrUnicode))
	}
	out := output{buf: make([]byte, 0, len(value)+len(`""`))}
	out.writeText(f.scheme.Text([]byte(value)))
	return f.add(name, out.buf)
}

// OptString adds an optional string field, using fallback if value is nil. A
// request that omits the field thus has the same fingerprint as one that sets
// it to fallback.
func (f *Fields) OptString(name string, value *string, fallback string) *Fields {
	if value == nil {
		return f.String(name, fallback)
	}
	return f.String(name, *value)
}

// Int adds an integer field.
func (f *Fields) Int(name string, value int64) *Fields {
	return f.add(name, strconv.AppendInt(nil, value, 10))
}

// Decimal adds a numeric field. The value must be a JSON number, such as
// "12.50", "-3" or "1e6". Equal numbers, such as 12.5 and 12.50, produce the
// same fingerprint.
func (f *Fields) Decimal(name, value string) *Fields {
	r := reader{in: []byte(value), out: output{buf: []byte{}}}
	err := r.number()
	if err == nil && r.at < len(r.in) {
		err = r.unexpected("want end of input after the number")
	}
	if err != nil {
		return f.reject(name, err)
	}
	return f.add(name, r.out.buf)
}

// Bool adds a boolean field.
func (f *Fields) Bool(name string, value bool) *Fields {
	return f.add(name, strconv.AppendBool(nil, value))
}

// Null adds a field whose value is null. A null field differs from an absent
// one.
func (f *Fields) Null(name string) *Fields { return f.add(name, []byte("null")) }

// JSON adds a field whose value is raw JSON, such as an array of order items.
// The value is canonicalized and must be within the scheme's [Limits].
func (f *Fields) JSON(name string, text []byte) *Fields {
	canonical, err := f.scheme.Canonical(nil, text, f.scheme.limits)
	if err != nil {
		return f.reject(name, err)
	}
	return f.add(name, canonical)
}

// Sum returns the fingerprint of the fields. If any fields were invalid, it
// returns an error that names each one and wraps its cause, such as
// [ErrDuplicate] for a name that was added twice.
func (f *Fields) Sum() (Print, error) {
	if len(f.errs) > 0 {
		return "", errors.Join(f.errs...)
	}
	names := f.sortedNames()
	return f.scheme.digest(func(out output) output {
		out.writeLength(f.writeTo(output{}, names).size)
		return f.writeTo(out, names)
	}), nil
}

// Canonical returns the canonical JSON object that [Fields.Sum] hashes, or the
// same error as Sum. Use it to combine the fields with other parts in
// [Scheme.Sum], or to find out why two fingerprints differ.
func (f *Fields) Canonical() ([]byte, error) {
	if len(f.errs) > 0 {
		return nil, errors.Join(f.errs...)
	}
	names := f.sortedNames()
	size := f.writeTo(output{}, names).size
	return f.writeTo(output{buf: make([]byte, 0, size)}, names).buf, nil
}

func (f *Fields) sortedNames() []string {
	return slices.SortedFunc(maps.Keys(f.values), func(a, b string) int { return compareUTF16([]byte(a), []byte(b)) })
}

// writeTo adds an object with the named fields to out and returns the result.
func (f *Fields) writeTo(out output, names []string) output {
	out.writeByte('{')
	for i, name := range names {
		if i > 0 {
			out.writeByte(',')
		}
		out.writeText([]byte(name))
		out.writeByte(':')
		out.write(f.values[name])
	}
	out.writeByte('}')
	return out
}

func (f *Fields) add(name string, value []byte) *Fields {
	if !utf8.ValidString(name) {
		return f.reject(name, fmt.Errorf("%w: want a UTF-8 field name", ErrUnicode))
	}
	name = string(f.scheme.Text([]byte(name)))
	if _, exists := f.values[name]; exists {
		return f.reject(name, fmt.Errorf("%w: want unique field names", ErrDuplicate))
	}
	f.values[name] = value
	return f
}

func (f *Fields) reject(name string, err error) *Fields {
	f.errs = append(f.errs, fmt.Errorf("fingerprint: field %q: %w", name, err))
	return f
}
