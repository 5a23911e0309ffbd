package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/logd-io/logd/test/benchkit"
)

const (
	httpRecord = 100
	liveTails  = 1000
)

// httpCalls measures what a produce costs logproxy over gRPC and over three HTTP routes: raw, base64 and Connect.
func (b *bench) httpCalls(ctx context.Context, w *world) error {
	shared, err := w.proxyTarget(ctx, "grpc", w.proxy, b.conns)
	if err != nil {
		return err
	}
	separate, err := w.proxyTarget(ctx, "grpc-64", w.proxy, manyClients)
	if err != nil {
		return err
	}
	contenders := w.contenders([]*target{shared, separate}, func(ctx context.Context, t *target, d time.Duration) (benchkit.Load, error) {
		return w.produceUnary(ctx, shared, t, manyClients, httpRecord, d)
	})
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: manyClients}}
	defer client.CloseIdleConnections()
	for _, route := range []struct{ name, path string }{{"raw", "/v1/topics/default/records"}, {"base64", "/"}, {"connect", "/log.v1.Log/Produce"}} {
		body := []byte(benchkit.NewRecord(0, httpRecord))
		if route.name != "raw" {
			body = fmt.Appendf(nil, `{"record":{"value":%q}}`, base64.StdEncoding.EncodeToString(body))
		}
		contenders = append(contenders, w.contenders([]*target{{name: route.name, proxy: w.proxy.Process}}, func(ctx context.Context, _ *target, d time.Duration) (benchkit.Load, error) {
			from, err := w.next(ctx, shared)
			if err != nil {
				return benchkit.Load{}, err
			}
			load, err := benchkit.Run(ctx, manyClients, d, func(context.Context, int) error { return post(client, "http://"+w.proxy.Addr+route.path, body) })
			if err != nil {
				return load, err
			}
			return load, w.checkGrowth(ctx, shared, from, load.Count)
		})...)
	}
	fmt.Printf("\nproduces through logproxy; grpc has %d connections, the others one a client; CPU in µs a record\n", b.conns)
	results, err := b.Compare(ctx, "100B, 64 at once", columns, contenders)
	if err != nil {
		return err
	}
	results.Report(
		benchkit.Bound{Kind: benchkit.Goal, Name: "http-raw-proxy-cpu", Of: benchkit.CPU(proxyCPU), Us: "raw", Them: "grpc", AtMost: 2},
		benchkit.Bound{Kind: benchkit.Goal, Name: "http-raw-proxy-cpu", Of: benchkit.CPU(proxyCPU), Us: "raw", Them: "base64", AtMost: 1},
	)
	return nil
}

func post(client *http.Client, url string, body []byte) error {
	resp, err := client.Post(url, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, answer)
	}
	return err
}

// httpTails measures the memory that live tails add, after each has received some records.
func (b *bench) httpTails(ctx context.Context, w *world) error {
	url := "http://" + w.proxy.Addr + "/v1/topics/default/records"
	client := &http.Client{Transport: new(http.Transport), Timeout: time.Minute}
	idle, err := w.proxy.Memory()
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "text/event-stream")
	var tails []*bufio.Reader
	for range liveTails {
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		tails = append(tails, bufio.NewReader(resp.Body))
	}
	for offset := range 20 {
		if err := post(client, url, benchkit.NewRecord(offset, httpRecord)); err != nil {
			return err
		}
		want := fmt.Sprintf(`data: {"offset":%d,`, offset)
		for _, tail := range tails {
			for line := ""; !strings.HasPrefix(line, want); {
				if line, err = tail.ReadString('\n'); err != nil {
					return fmt.Errorf("a tail lacks record %d: %w", offset, err)
				}
			}
		}
	}
	peak, err := w.proxy.PeakMemory()
	if err != nil {
		return err
	}
	fmt.Printf("\nmemory of logproxy\n  idle %.1f MiB, with %d live tails at most %.1f MiB\n", mib(idle), liveTails, mib(peak))
	benchkit.Goal.AtMost("http-1000-tails-memory", mib(peak-idle), 100, "MiB")
	return nil
}
