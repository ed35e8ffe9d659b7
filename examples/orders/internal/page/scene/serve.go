package scene

import (
	"bufio"
	"encoding/json"
	"io"
	"testing"
)

// Serve evaluates queries until next reports false, then exits the process.
// Each call to next returns a JSON-encoded [Question] and a callback for the
// encoded [Answer]. Serve uses [testing.Main] because package sim requires a
// [testing.T].
func Serve(next func() (text []byte, answer func([]byte), ok bool)) {
	everything := func(string, string) (bool, error) { return true, nil }
	testing.Main(everything, []testing.InternalTest{{Name: "Scenes", F: func(t *testing.T) {
		for {
			text, answer, ok := next()
			if !ok {
				return
			}
			answer(respond(t, text))
		}
	}}}, nil, nil)
}

func respond(t *testing.T, text []byte) []byte {
	var q Question
	a := Answer{Wrong: &WrongError{"question", "a valid JSON query"}}
	if json.Unmarshal(text, &q) == nil {
		a = q.Answer(t)
	}
	answer, err := json.Marshal(a)
	if err != nil {
		panic(err) // unreachable: an Answer is plain data
	}
	return answer
}

// ServeLines is like [Serve], but reads one query per line from in and writes
// one result per line to out.
func ServeLines(in io.Reader, out io.Writer) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	Serve(func() ([]byte, func([]byte), bool) {
		ok := lines.Scan()
		return lines.Bytes(), func(answer []byte) { out.Write(append(answer, '\n')) }, ok
	})
}
