package normalize

import (
	"context"

	"golang.org/x/sync/semaphore"
)

const (
	budgetSize = 8 << 20  // capacity of normalizeBudget
	maxCharge  = 1 << 20  // larger bodies are charged as if they had this size
	freeSize   = 64 << 10 // content up to this size is not charged and never waits

	// heavyFactor multiplies the charge for forms and multipart content, whose
	// parsers copy each field, and each part once per level of nesting.
	heavyFactor = 4
)

// normalizeBudget limits how many bytes of content the process normalizes at once, so that a burst
// of requests cannot exhaust memory. Normalizing needs several times the content's size, and up to
// 16 times more after decompression. Holders do no I/O, so a slow client cannot delay others.
var normalizeBudget = semaphore.NewWeighted(budgetSize)

// A reservation is one request body's share of normalizeBudget, the process-wide limit on how many
// bytes are being normalized at once.
type reservation struct {
	bodySize int64 // size of the body as received; a large body's share of the memory limit is scaled down
	heavy    bool  // the body is a form or multipart, whose parsing needs heavyFactor times as much memory
	held     int64 // bytes acquired from normalizeBudget, the process-wide memory limit, and not yet released
}

// reserve waits until r holds enough of the process-wide memory limit, normalizeBudget, to normalize size
// bytes. To avoid deadlock, it releases its current share while it waits, so call it before allocating.
func (r *reservation) reserve(size int64) {
	if size <= freeSize {
		return
	}
	if r.heavy {
		size *= heavyFactor
	}
	// Scale the charge for large bodies, so that a service with a high MaxBody
	// still normalizes several at once.
	if r.bodySize > maxCharge {
		size = int64(float64(size) / float64(r.bodySize) * maxCharge)
	}
	size = min(size, budgetSize)
	if size > r.held {
		r.release()
		normalizeBudget.Acquire(context.Background(), size) // fails only if the context is done
		r.held = size
	}
}

// release gives back r's share, if any, of the memory limit for normalizing, so that other requests can proceed.
func (r *reservation) release() {
	if r.held > 0 {
		normalizeBudget.Release(r.held)
		r.held = 0
	}
}
