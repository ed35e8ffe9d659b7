package postgres

import (
	"crypto/rand"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

var protections = []protection{unguarded, plainStore, reconciled, transactional}

// A deployment is two instances with one database and durable commits.
type deployment struct {
	*shop
	instances [2]*instance
}

func deploy(b *testing.B, driver txDriver, p protection) *deployment {
	d := &deployment{shop: newShop(b, driver)}
	d.dsn = server.DSN("postgres")
	for i := range d.instances {
		d.instances[i] = d.startInstance(b, p, d.dsn)
	}
	return d
}

// requireOneIteration keeps make bench from repeating a benchmark that takes over a minute and
// ignores b.N.
func requireOneIteration(b *testing.B) {
	if flag.Lookup("test.benchtime").Value.String() != "1x" {
		b.Skip("needs -benchtime 1x")
	}
}

// BenchmarkOrdersFaults reports the orders of one key after a fault, the last status, and the
// time from the first request to the success. The client retries every 100 ms for up to 20 s,
// on the instances in turn. A killed instance restarts at once. Run it with -benchtime 1x.
func BenchmarkOrdersFaults(b *testing.B) {
	requireOneIteration(b)
	for _, p := range protections {
		b.Run(string(p)+"/100 duplicates", func(b *testing.B) {
			d := deploy(b, directDrivers[0], p)
			var n atomic.Int32
			concurrently(100, func() { d.instances[n.Add(1)%2].post("k", noFault) })
			b.ReportMetric(float64(len(d.orders(b, "k"))), "orders")
			b.ReportMetric(0, "ns/op")
		})
		for _, f := range []fault{failOnce, killBeforeCommit, killAfterCommit} {
			b.Run(string(p)+"/"+string(f), func(b *testing.B) { measureRecovery(b, p, f) })
		}
	}
}

func measureRecovery(b *testing.B, p protection, f fault) {
	d := deploy(b, directDrivers[0], p)
	begun := time.Now()
	status, _ := d.instances[0].post("k", f)
	switch status {
	case http.StatusCreated:
		b.Fatal("the fault did not occur")
	case 0:
		d.instances[0] = d.startInstance(b, p, d.dsn)
	}
	for try := 1; status != http.StatusCreated && time.Since(begun) < 20*time.Second; try++ {
		time.Sleep(100 * time.Millisecond)
		status, _ = d.instances[try%2].post("k", noFault)
	}
	if status == http.StatusCreated {
		b.ReportMetric(time.Since(begun).Seconds(), "s-to-success")
	}
	b.ReportMetric(float64(status), "status")
	b.ReportMetric(float64(len(d.orders(b, "k"))), "orders")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkOrdersRate reports the rate of 16 clients relative to the unguarded handler, and the
// bytes that an instance allocates per request. The protections take turns, and each figure is
// the median of the rounds. Run it with -benchtime 1x.
func BenchmarkOrdersRate(b *testing.B) {
	requireOneIteration(b)
	const rounds = 9
	for name, driver := range map[string]txDriver{"pgx": directDrivers[0], "pq": directDrivers[1]} {
		b.Run(name, func(b *testing.B) {
			deployments := map[protection]*deployment{}
			for _, p := range protections {
				deployments[p] = deploy(b, driver, p)
				deployments[p].load(b) // opens the connections
			}
			samples := map[string][]float64{}
			add := func(unit string, value float64) { samples[unit] = append(samples[unit], value) }
			for range rounds {
				var baseline float64
				for _, p := range protections {
					rate, bytes := deployments[p].load(b)
					add(string(p)+"-B/order", bytes)
					if p == unguarded {
						baseline = rate
						add("unguarded-orders/s", rate)
					} else {
						add(string(p)+"-ratio", rate/baseline)
					}
				}
			}
			for unit, values := range samples {
				slices.Sort(values)
				b.ReportMetric(values[rounds/2], unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// load places orders with random keys for a second. It returns their rate, and the bytes that
// each one allocated.
func (d *deployment) load(b *testing.B) (rate, bytes float64) {
	before := d.allocated(b)
	var clients, placed atomic.Int64
	begun := time.Now()
	concurrently(16, func() {
		in := d.instances[clients.Add(1)%2]
		for time.Since(begun) < time.Second {
			if status, body := in.post(rand.Text(), noFault); status != http.StatusCreated {
				b.Errorf("got %d %s", status, body)
				return
			}
			placed.Add(1)
		}
	})
	n := float64(placed.Load())
	return n / time.Since(begun).Seconds(), (d.allocated(b) - before) / n
}

func (d *deployment) allocated(b *testing.B) (total float64) {
	for _, in := range d.instances {
		response, err := instanceClient.Get(in.url + "/allocated")
		must(b, err)
		var bytes float64
		_, err = fmt.Fscan(response.Body, &bytes)
		response.Body.Close()
		must(b, err)
		total += bytes
	}
	return total
}
