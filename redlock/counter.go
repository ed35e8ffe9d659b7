package redlock

import "strings"

// fenceMark follows the lock key in the name of its fence counter.
const fenceMark = ":fence"

// counterKey returns the name of key's fence counter. The name starts with key,
// so that one ACL key pattern covers both, and it hashes to the same cluster
// slot. key must have passed checkFenced.
func counterKey(key string) string {
	if strings.ContainsAny(key, "{}") {
		return key + fenceMark
	}
	return key + fenceMark + ":{" + key + "}"
}

// checkFenced returns an error if key, which includes the prefix, cannot have a
// fence counter or is itself the name of one.
func checkFenced(key string) error {
	if strings.ContainsAny(key, "{}") && hashTag(key) == "" {
		return invalidf("key %q has braces but no valid hash tag, so its fence counter cannot share its cluster slot: "+
			"use a non-empty tag, as in {user}:cart, or remove the braces", key)
	}
	for i := 1; i < len(key); i++ {
		if strings.HasPrefix(key[i:], fenceMark) && counterKey(key[:i]) == key {
			return invalidf("key %q is reserved for the fence counter of key %q: use another name", key, key[:i])
		}
	}
	return nil
}

// hashTag returns key's Redis Cluster hash tag: the text between the first "{"
// and the next "}". It returns "" if there is no tag, in which case the whole
// key determines the slot.
func hashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	tag, _, closed := strings.Cut(rest, "}")
	if !closed {
		return ""
	}
	return tag
}
