package drill

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/local"
)

// A response is an HTTP response or a transport error.
type response struct {
	status int
	header http.Header
	body   string
	err    error // non-nil if no complete response was received
}

func (a response) problem() string {
	_, name, _ := strings.Cut(a.header.Get("Link"), "#")
	name, _, _ = strings.Cut(name, ">")
	return name
}

var client = &http.Client{Timeout: stepTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// order sends POST /orders to i. An empty key omits the Idempotency-Key header.
func (s *stage) order(i *local.Instance, user, key, body string) response {
	return s.ask(http.MethodPost, "http://"+i.Addr+"/orders", user, key, body)
}

// orderWithRetry is like order but retries on 202 and 503, because Redis may
// occasionally time out on a busy machine.
func (s *stage) orderWithRetry(i *local.Instance, user, key, body string) (a response) {
	s.until("the order gets a status other than 202 or 503", func() bool {
		a = s.order(i, user, key, body)
		return a.status != http.StatusServiceUnavailable && a.status != http.StatusAccepted
	})
	return a
}

func (s *stage) ask(method, url, user, key, body string) response {
	header := http.Header{"X-User": {user}, "Content-Type": {"application/json"}}
	if key != "" {
		header.Set("Idempotency-Key", key)
	}
	return s.send(method, url, header, body)
}

func (s *stage) send(method, url string, header http.Header, body string) response {
	r, err := http.NewRequestWithContext(s.ctx, method, url, strings.NewReader(body))
	must(err)
	r.Header = header
	res, err := client.Do(r)
	if err != nil {
		return response{err: err}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return response{res.StatusCode, res.Header, string(text), err}
}

// orderUntilFinal sends an order to the instances in rotation, retrying on transport
// errors, 202, 429 and 5xx. It returns the final response and the earlier
// statuses.
func (s *stage) orderUntilFinal(among []*local.Instance, user, key, body string) (a response, before []int) {
	for deadline := time.Now().Add(stepTimeout); ; {
		a = s.order(among[int(s.turn.Add(1))%len(among)], user, key, body)
		if a.err == nil && a.status != http.StatusAccepted && a.status != http.StatusTooManyRequests && a.status < 500 {
			return a, before
		}
		if time.Now().After(deadline) {
			failf("no final response within %v: statuses %v, last %+v", stepTimeout, before, a)
		}
		before = append(before, a.status)
		s.pause(250 * time.Millisecond)
	}
}

// tally formats the number of responses for each status and problem type.
func tally(answers []response) string {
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
		text += fmt.Sprint(all[i])
		if n > 1 {
			text += fmt.Sprintf(" ×%d", n)
		}
		i += n
	}
	return text
}
