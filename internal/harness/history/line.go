package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Write writes e as one line of JSON. It makes a single call to w.Write, so
// processes can append to a shared file without locking, and a killed process
// leaves only complete lines. Write rejects any event that [Read] would reject.
func Write(w io.Writer, e Event) error {
	if err := e.check(); err != nil {
		return err
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = w.Write(append(line, '\n'))
	}
	return err
}

// Read reads events from r until EOF. At an invalid line or a read error, it
// returns the preceding events and an error that includes the line number.
func Read(r io.Reader) (events []Event, err error) {
	lines := bufio.NewReader(r)
	for n := 1; ; n++ {
		line, err := lines.ReadBytes('\n')
		switch {
		case errors.Is(err, io.EOF) && len(line) == 0:
			return events, nil
		case err != nil && !errors.Is(err, io.EOF):
			return events, fmt.Errorf("line %d: %w", n, err)
		}
		e, err := parse(line)
		if err != nil {
			return events, fmt.Errorf("line %d: %w", n, err)
		}
		events = append(events, e)
	}
}

// parse decodes and validates one line. It rejects unknown fields so that a
// misspelled field is not silently dropped.
func parse(line []byte) (e Event, err error) {
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&e); err != nil {
		return e, err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return e, errors.New("unexpected data after the event")
	}
	return e, e.check()
}
