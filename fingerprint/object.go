package fingerprint

import (
	"cmp"
	"slices"
)

// An unsortedObject is an object whose members are not in canonical order.
type unsortedObject struct {
	start   int   // offset of the first member
	members []int // offsets of all members, in canonical order
}

// object reads an object and writes its canonical form.
func (r *reader) object() error {
	if err := r.open(); err != nil {
		return err
	}
	r.out.writeByte('{')
	if r.next() != '}' {
		var err error
		switch r.pass {
		case measuring:
			err = r.members(nil)
		case indexing:
			err = r.indexMembers()
		case writing:
			err = r.writeMembers()
		}
		if err != nil {
			return err
		}
	}
	r.close('}')
	return nil
}

// members reads the members of an object in input order, up to the closing
// brace. If names is non-nil, it adds their names to it.
func (r *reader) members(names *nameSet) error {
	for n := 1; ; n++ {
		if err := r.member(names); err != nil {
			return err
		}
		switch r.next() {
		case ',':
			r.at++
			r.out.writeByte(',')
		case '}':
			if n > 1 && r.pass == measuring {
				r.objects++
			}
			return nil
		default:
			return r.unexpected("want , or } after a member")
		}
	}
}

func (r *reader) member(names *nameSet) error {
	if r.next() != '"' {
		return r.unexpected("want a member name in double quotes")
	}
	name, err := r.name()
	if err != nil {
		return err
	}
	if r.next() != ':' {
		return r.unexpected("want : after a name")
	}
	r.at++
	r.out.writeByte(':')
	if names != nil {
		names.add(r, name)
	}
	return r.value()
}

// indexMembers reads the members of an object and records their canonical order
// if it differs from the input. Of the names that are repeated, it reports the
// one that sorts first, at the offset of its second occurrence.
func (r *reader) indexMembers() error {
	start := r.at
	var slots [initialSlots]nameRef
	names := nameSet{slots: slots[:]}
	if err := r.members(&names); err != nil {
		return err
	}
	if names.duplicate != 0 {
		return &InputError{r.nameOffset(names.duplicate), ErrDuplicate, "want unique member names"}
	}
	if !names.unsorted || r.invalid != nil {
		return nil
	}
	members := make([]int, names.len)
	for i, name := range names.sort(r) {
		members[i] = r.nameOffset(name)
	}
	if r.unsorted == nil {
		r.unsorted = make([]unsortedObject, 0, r.objects)
	}
	r.unsorted = append(r.unsorted, unsortedObject{start, members})
	return nil
}

// writeMembers reads the members of an object in canonical order, and stops at
// the closing brace.
func (r *reader) writeMembers() error {
	i, found := slices.BinarySearchFunc(r.unsorted, r.at, func(o unsortedObject, start int) int {
		return cmp.Compare(o.start, start)
	})
	if !found {
		return r.members(nil)
	}
	end := r.at
	for n, offset := range r.unsorted[i].members {
		if n > 0 {
			r.out.writeByte(',')
		}
		r.at = offset
		if err := r.member(nil); err != nil {
			return err
		}
		end = max(end, r.at)
	}
	r.at = end
	r.next()
	return nil
}
