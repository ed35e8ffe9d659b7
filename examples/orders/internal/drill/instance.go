// Package drill tests the shop under failure. It kills, pauses and disconnects
// real instances, disables layers, and reports the results.
//
// The service contains no fault injection code. Drills inject faults by
// replacing its dependencies through [serve.Hooks].
package drill

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/examples/orders/internal/serve"
	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

// layers lists the layers that -without can disable.
var layers = []string{"guard", "key", "lock", "fence", "constraint", "ids"}

// parseLayers parses a comma-separated list of layer names.
func parseLayers(text string) ([]string, error) {
	names := strings.FieldsFunc(text, func(c rune) bool { return c == ',' || c == ' ' })
	for _, name := range names {
		if !slices.Contains(layers, name) {
			return nil, fmt.Errorf("-without: unknown layer %q: want a comma-separated list of %s", name, strings.Join(layers, ","))
		}
	}
	return names, nil
}

// Instance runs the service like "orders serve", with extra flags for fault
// injection. The -without flag disables layers. When the process first reaches
// the point named by -at, it performs the -do action: kill, stop, block while
// the -gate file exists, or wait for the -for duration.
func Instance(ctx context.Context, args []string) error {
	var at trap
	var without string
	s, err := serve.Parse(args, func(fs *flag.FlagSet) {
		fs.StringVar(&without, "without", "", "")
		fs.StringVar(&at.point, "at", "", "")
		fs.StringVar(&at.do, "do", "kill", "")
		fs.StringVar(&at.gate, "gate", "", "")
		fs.DurationVar(&at.pause, "for", time.Second, "")
	})
	if err != nil {
		return err
	}
	away, err := parseLayers(without)
	if err != nil {
		return err
	}
	gone := func(layer string) bool { return slices.Contains(away, layer) }
	return serve.Run(ctx, s, serve.Hooks{
		Parts: func(p *serve.Parts) {
			p.Locks.Fenced = !gone("fence")
			p.Locks.Trace = at.lockTrace()
			p.DB.Tracer, p.DB.DialFunc = &at, at.dropCommitReply(p.DB.DialFunc)
			p.Client.Transport = at.transport(gone("ids"))
		},
		Shop: func(c *shop.Config) {
			if gone("guard") {
				c.Submit = open{}
			}
			if gone("key") {
				c.Records = forgetful{}
			}
			if gone("lock") {
				c.Locks = noLock{}
			}
			if gone("constraint") {
				c.Place = naive
			}
			c.Records = trappedStore{c.Records, &at}
		},
	})
}
