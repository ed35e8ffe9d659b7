package fingerprint

import (
	"bytes"
	"strconv"
)

// A decimal represents the number 0.digits × 10^point. The digits have no
// leading or trailing zeros, so every nonzero number has a unique
// representation. Zero has no digits.
type decimal struct {
	negative   bool
	head, tail []byte // the digits, split where the input has its decimal point
	point      int64
}

// number reads a number and writes its canonical form.
func (r *reader) number() error {
	var d decimal
	if r.peek() == '-' {
		d.negative = true
		r.at++
	}
	from := r.at
	whole := r.digits()
	switch {
	case len(whole) == 0:
		return r.unexpected("want a digit")
	case len(whole) > 1 && whole[0] == '0':
		return r.reject(from, ErrSyntax, "want a number without leading zeros")
	}
	var fraction []byte
	if r.peek() == '.' {
		r.at++
		fraction = r.digits()
		if len(fraction) == 0 {
			return r.unexpected("want a digit after the decimal point")
		}
	}
	d.head = whole
	d.tail = trimZeros(fraction)
	d.point = int64(len(whole))
	switch {
	case whole[0] == '0':
		digits := bytes.TrimLeft(d.tail, "0")
		leadingZeros := len(d.tail) - len(digits)
		d.head = nil
		d.tail = digits
		d.point = -int64(leadingZeros)
	case len(d.tail) == 0:
		d.head = trimZeros(whole)
	}

	if c := r.peek(); c == 'e' || c == 'E' {
		r.at++
		exponent, err := r.exponent()
		if err != nil {
			return err
		}
		d.point += exponent
	}
	if !d.inRange() {
		return r.reject(from, ErrRange, "want an exponent of at most 15 digits")
	}
	d.write(&r.out)
	return nil
}

func trimZeros(digits []byte) []byte { return bytes.TrimRight(digits, "0") }

func (r *reader) digits() []byte {
	from := r.at
	for isDigit(r.peek()) {
		r.at++
	}
	return r.in[from:r.at]
}

// exponent reads the signed exponent after "e" or "E", clamping its magnitude
// to exponentClamp.
func (r *reader) exponent() (int64, error) {
	negative := false
	switch r.peek() {
	case '-':
		negative = true
		fallthrough
	case '+':
		r.at++
	}
	digits := r.digits()
	if len(digits) == 0 {
		return 0, r.unexpected("want a digit in the exponent")
	}
	var exponent int64
	for _, c := range digits {
		exponent = min(10*exponent+int64(c-'0'), exponentClamp)
	}
	if negative {
		return -exponent, nil
	}
	return exponent, nil
}

// maxExponent is the maximum magnitude of an exponent in normalized scientific
// notation. Checking the normalized form treats all notations of a number
// alike. Larger exponents would need overflow checks, and applications would
// reject such numbers anyway.
const maxExponent = 1e15 - 1

// exponentClamp caps an exponent while it is parsed. Normalization later shifts
// the exponent by up to the number's length, so the cap is large enough that a
// capped exponent still exceeds maxExponent for any number that fits in memory.
// It is also small enough to be multiplied by 10 without overflowing an int64.
const exponentClamp = 1e17

// len returns the number of digits.
func (d *decimal) len() int { return len(d.head) + len(d.tail) }

// inRange reports whether d is zero or its exponent in normalized scientific
// notation has a magnitude of at most maxExponent.
func (d *decimal) inRange() bool {
	if d.len() == 0 {
		return true
	}
	exponent := d.point - 1
	return -maxExponent <= exponent && exponent <= maxExponent
}

// write writes d in ECMAScript number format, but without rounding.
func (d *decimal) write(out *output) {
	const zeros = "000000000000000000000"
	n := d.len()
	if n == 0 {
		out.writeByte('0') // -0 also becomes 0
		return
	}
	if d.negative {
		out.writeByte('-')
	}
	switch {
	case int64(n) <= d.point && d.point <= 21:
		d.writeDigits(out, 0, n)
		out.writeString(zeros[:int(d.point)-n])
	case 0 < d.point && d.point <= 21:
		d.writeDigits(out, 0, int(d.point))
		out.writeByte('.')
		d.writeDigits(out, int(d.point), n)
	case -6 < d.point && d.point <= 0:
		out.writeString("0.")
		out.writeString(zeros[:-d.point])
		d.writeDigits(out, 0, n)
	default:
		d.writeDigits(out, 0, 1)
		if n > 1 {
			out.writeByte('.')
			d.writeDigits(out, 1, n)
		}
		out.writeByte('e')
		if d.point > 0 {
			out.writeByte('+')
		}
		var buf [20]byte
		out.write(strconv.AppendInt(buf[:0], d.point-1, 10))
	}
}

// writeDigits writes the digits with indexes in [from, to).
func (d *decimal) writeDigits(out *output, from, to int) {
	split := len(d.head)
	out.write(d.head[min(from, split):min(to, split)])
	out.write(d.tail[max(from, split)-split : max(to, split)-split])
}
