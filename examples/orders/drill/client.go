package drill

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/local"
)

// An answer is an HTTP response or a transport error.
type answer struct {
	status int
	header http.Header
	body   string
	err    error // non-nil if no complete response was received
}

func (a answer) problem() string {
	_, name, _ := strings.Cut(a.header.Get("Link"), "#")
	name, _, _ = strings.Cut(name, ">")
	return name
}

var client = &http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}

// order sends POST /orders to i. An empty key omits the Idempotency-Key header.
func (s *stage) order(i *local.Instance, user, key, body string) answer {
	return s.ask(http.MethodPost, "http://"+i.Addr+"/orders", user, key, body)
}

// knock is like order but retries on 202 and 503, because Redis may
// occasionally time out on a busy machine.
func (s *stage) knock(i *local.Instance, user, key, body string) (a answer) {
	s.until("the order gets a status other than 202 or 503", func() bool {
		a = s.order(i, user, key, body)
		return a.status != http.StatusServiceUnavailable && a.status != http.StatusAccepted
	})
	return a
}

func (s *stage) ask(method, url, user, key, body string) answer {
	header := http.Header{"X-User": {user}, "Content-Type": {"application/json"}}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	return s.send(method, url, header, body)
}

func (s *stage) send(method, url string, header http.Header, body string) answer {
	r, err := http.NewRequestWithContext(s.ctx, method, url, strings.NewReader(body))
	must(err)
	r.Header = header
	res, err := client.Do(r)
	if err != nil {
		return answer{err: err}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return answer{res.StatusCode, res.Header, string(text), err}
}

// insist sends an order to the instances in rotation, retrying on transport
// errors, 202, 429 and 5xx. It returns the final response and the earlier
// statuses.
func (s *stage) insist(among []*local.Instance, user, key, body string) (a answer, before []int) {
	for deadline := time.Now().Add(patience); ; {
		a = s.order(among[int(s.turn.Add(1))%len(among)], user, key, body)
		if a.err == nil && a.status != http.StatusAccepted && a.status != http.StatusTooManyRequests && a.status < 500 {
			return a, before
		}
		if time.Now().After(deadline) {
			failf("no final response within %v: statuses %v, last %+v", patience, before, a)
		}
		before = append(before, a.status)
		s.pause(250 * time.Millisecond)
	}
}

// tally formats the number of responses for each status and problem type.
func tally(answers []answer) string {
	count := map[string]int{}
	for _, a := range answers {
		what := strings.TrimSpace(fmt.Sprint(a.status, " ", a.problem()))
		if a.err != nil {
			what = "no response"
		}
		count[what]++
	}
	var parts []string
	for _, what := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("%d × %s", count[what], what))
	}
	return strings.Join(parts, ", ")
}

// statuses formats status codes in order and collapses repeats: "202 ×3, 201".
func statuses(all []int) (text string) {
	for i := 0; i < len(all); {
		n := 1
		for i+n < len(all) && all[i+n] == all[i] {
			n++
		}
		if text != "" {
			text += ", "
		}
		if text += fmt.Sprint(all[i]); n > 1 {
			text += fmt.Sprintf(" ×%d", n)
		}
		i += n
	}
	return text
}
