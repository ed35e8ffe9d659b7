package idempotency_test

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestBadSettingsAreRefusedByName(t *testing.T) {
	for name, c := range map[string]struct {
		config idempotency.Config
		fields []string
	}{
		"the zero Config":  {idempotency.Config{}, nil},
		"a short lease":    {idempotency.Config{Lease: 100 * time.Millisecond}, nil},
		"too short":        {idempotency.Config{Lease: time.Millisecond}, []string{"Lease"}},
		"no lease at all":  {idempotency.Config{Lease: -1}, []string{"Lease"}},
		"soon forgotten":   {idempotency.Config{Retention: 40 * time.Second}, []string{"Retention"}},
		"long runs":        {idempotency.Config{ExecTimeout: 25 * time.Hour}, []string{"Retention"}},
		"backwards":        {idempotency.Config{ExecTimeout: -1, UnknownRetry: -1, MaxResponse: -1}, []string{"ExecTimeout", "UnknownRetry", "MaxResponse"}},
		"a long lease":     {idempotency.Config{Lease: math.MaxInt64, StoreTimeout: time.Second}, []string{"Retention"}},
		"for ever":         {idempotency.Config{Retention: math.MaxInt64}, nil},
		"a long pause":     {idempotency.Config{UnknownRetry: 24 * time.Hour}, []string{"UnknownRetry"}},
		"a patient store":  {idempotency.Config{StoreTimeout: 15 * time.Second}, []string{"StoreTimeout"}},
		"an instant store": {idempotency.Config{StoreTimeout: -time.Second}, []string{"StoreTimeout"}},
	} {
		_, err := idempotency.New(memory(), c.config)
		if (err != nil) != (len(c.fields) > 0) || err != nil && !errors.Is(err, idempotency.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
		for _, field := range c.fields {
			if err != nil && !strings.Contains(err.Error(), "Config."+field+" is") {
				t.Errorf("%s: %v, want %s named", name, err, field)
			}
		}
	}
	if _, err := idempotency.New(nil, idempotency.Config{}); !errors.Is(err, idempotency.ErrInvalid) {
		t.Errorf("without a store: %v", err)
	}
}
