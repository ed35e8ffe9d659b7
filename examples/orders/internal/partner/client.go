package partner

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/quorumlock/quorumlock/examples/orders/shop"
)

// Client returns a [shop.Partner] that calls the payment provider at url. If
// ids is true, it sends the payment ID so that the provider can deduplicate
// retries. Otherwise, every call creates a charge.
func Client(client *http.Client, url string, ids bool) shop.Partner {
	return func(ctx context.Context, id string, cents int64) (string, error) {
		method, target := http.MethodPut, url+"/payments/"+id
		if !ids {
			method, target = http.MethodPost, url+"/payments"
		}
		r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(fmt.Appendf(nil, `{"amountCents":%d}`, cents)))
		if err != nil {
			return "", err
		}
		r.Header.Set("Content-Type", "application/json")
		res, err := client.Do(r)
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		if res.StatusCode == http.StatusPaymentRequired {
			return "", shop.ErrRefused
		}
		var c Charge
		if err := json.NewDecoder(res.Body).Decode(&c); err != nil || res.StatusCode != http.StatusOK || c.Transaction == "" {
			return "", fmt.Errorf("payment %s: unexpected response from provider (%s)", id, res.Status)
		}
		return c.Transaction, nil
	}
}
