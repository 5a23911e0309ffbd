package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// httpProjection is bank.project as a service in another language would write it. No instance owns the cursor.
type httpProjection struct {
	t     *testing.T
	url   string
	batch struct {
		Records []struct{ Key, Value string }
		Done    string
	}
}

func (p *httpProjection) post(ctx context.Context, path string, body []byte, response any) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url+path, bytes.NewReader(body))
	require.NoError(p.t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	require.NoError(p.t, err)
	defer res.Body.Close()
	require.NoError(p.t, json.NewDecoder(res.Body).Decode(response))
}

func (p *httpProjection) take(ctx context.Context, n int) {
	p.batch.Records = nil
	p.post(ctx, fmt.Sprint("/v1/topics/accounts/cursors/balances/next?n=", n), nil, &p.batch)
}

// finish adds the batch to the balances, and returns the reason of a refusal. It reads them only now, so their conditions hold
// even if the other instance has counted some of these events.
func (p *httpProjection) finish(ctx context.Context, b *bank) string {
	type object = map[string]any
	changes := sums{}
	for _, r := range p.batch.Records {
		var e event
		require.NoError(p.t, json.Unmarshal([]byte(r.Value), &e))
		changes[r.Key] += e.Amount
	}
	var parts []object
	for number, change := range changes {
		balance, read, err := b.balance(ctx, number)
		require.NoError(p.t, err)
		part := object{"topic": "balances", "key": number, "records": []object{{"json": balance + change}}}
		if read == nil {
			part["if_none_match"] = "*"
		} else {
			part["if_match"] = read.Offset
		}
		parts = append(parts, part)
	}
	body, err := json.Marshal(object{"parts": parts})
	require.NoError(p.t, err)
	var refusal struct{ Reason string }
	p.post(ctx, "/v1/batches?done="+p.batch.Done, body, &refusal)
	return refusal.Reason
}

func TestTwoProjectionsOverHTTPCountEachEventOnce(t *testing.T) {
	const accounts = 10
	ctx, rng := t.Context(), rand.New(rand.NewPCG(1, 0))
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	b := newBank(clustertest.Dial(t, cluster))
	require.NoError(t, b.open(ctx, accounts))
	for range 40 {
		require.NoError(t, b.transferAtRandom(ctx, accounts))
	}
	old := httpProjection{t: t, url: "http://" + cluster.Proxy()}
	deployed := old
	refusals := map[string]bool{}
	for {
		old.take(ctx, 1+rng.IntN(8))
		deployed.take(ctx, 1+rng.IntN(8))
		if len(old.batch.Records) == 0 {
			break
		}
		require.Empty(t, old.finish(ctx, b))
		refusals[deployed.finish(ctx, b)] = true
	}
	_, _, err := b.check(ctx)
	require.NoError(t, err)
	require.Equal(t, map[string]bool{"ALREADY_DONE": true, "CURSOR_MOVED": true}, refusals)
}
