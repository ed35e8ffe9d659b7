package interop

import (
	"context"
	"errors"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/fence"
)

// The guard asks for INFO memory, which miniredis rejects.
func TestFenceWorksOnMiniredis(t *testing.T) {
	client := redis.NewClient(&redis.Options{Addr: miniredis.RunT(t).Addr()})
	defer client.Close()
	guard := fence.Redis(func(ctx context.Context, script string, keys []string, args ...any) (any, error) {
		return redis.NewScript(script).Run(ctx, client, keys, args...).Result()
	})
	if err := guard.Claim(t.Context(), "fence", 42); err != nil {
		t.Fatal(err)
	}
	if err := guard.Claim(t.Context(), "fence", 41); !errors.Is(err, fence.ErrStale) {
		t.Errorf("token 41 after 42: got %v, want ErrStale", err)
	}
}
