package idempotency_test

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/idempotency"
)

func TestNewRejectsInvalidConfig(t *testing.T) {
	for name, c := range map[string]struct {
		config idempotency.Config
		fields []string
	}{
		"the zero Config":       {idempotency.Config{}, nil},
		"a short lease":         {idempotency.Config{Lease: 100 * time.Millisecond}, nil},
		"lease too short":       {idempotency.Config{Lease: time.Millisecond}, []string{"Lease"}},
		"negative lease":        {idempotency.Config{Lease: -1}, []string{"Lease"}},
		"short retention":       {idempotency.Config{Retention: 40 * time.Second}, []string{"Retention"}},
		"long ExecTimeout":      {idempotency.Config{ExecTimeout: 25 * time.Hour}, []string{"Retention"}},
		"negative values":       {idempotency.Config{ExecTimeout: -1, UnknownRetry: -1, MaxResponse: -1}, []string{"ExecTimeout", "UnknownRetry", "MaxResponse"}},
		"a long lease":          {idempotency.Config{Lease: math.MaxInt64, StoreTimeout: time.Second}, []string{"Retention"}},
		"maximum retention":     {idempotency.Config{Retention: math.MaxInt64}, nil},
		"long UnknownRetry":     {idempotency.Config{UnknownRetry: 24 * time.Hour}, []string{"UnknownRetry"}},
		"long StoreTimeout":     {idempotency.Config{StoreTimeout: 15 * time.Second}, []string{"StoreTimeout"}},
		"negative StoreTimeout": {idempotency.Config{StoreTimeout: -time.Second}, []string{"StoreTimeout"}},
	} {
		_, err := idempotency.New(memory(), c.config)
		if (err != nil) != (len(c.fields) > 0) || err != nil && !errors.Is(err, idempotency.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
		for _, field := range c.fields {
			if err != nil && !strings.Contains(err.Error(), "Config."+field+" is") {
				t.Errorf("%s: got %v, want an error that names %s", name, err, field)
			}
		}
	}
	if _, err := idempotency.New(nil, idempotency.Config{}); !errors.Is(err, idempotency.ErrInvalid) {
		t.Errorf("without a store: %v", err)
	}
}
