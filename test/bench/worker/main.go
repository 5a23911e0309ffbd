// Command worker is the client in the benchmark's comparison of two releases. It is built once with each of them, so
// each side has its own Go client, with that client's defaults and costs.
//
// It runs the jobs that the driver sends to its standard input; see work.Job. It ends with that input, or at an error.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/bench/internal/work"
)

func main() {
	if err := serve(context.Background(), os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "worker:", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, from io.Reader, to io.Writer) error {
	in := json.NewDecoder(from)
	out := json.NewEncoder(to)
	var values work.Values // only the last are kept, since a growing heap would make the garbage collector ever cheaper
	for {
		var job work.Job
		if err := in.Decode(&job); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if job.Shape != values.Shape && job.Shape.Size > 0 {
			values = work.NewValues(job.Shape)
		}
		t := &task{Job: job, values: values}
		if err := t.serve(ctx, in, out); err != nil {
			return fmt.Errorf("%s in topic %s: %w", job.Action, job.Topic, err)
		}
	}
}

// task is a job with its connections.
type task struct {
	work.Job
	values work.Values
	topics []*client.Topic    // one for each client
	stubs  []logv1.KeysClient // instead of topics
	opened []io.Closer
}

func (t *task) serve(ctx context.Context, in *json.Decoder, out *json.Encoder) error {
	defer t.close()
	if err := t.connect(ctx); err != nil {
		return err
	}
	runtime.GC() // or this job would pay for the garbage of the last
	if err := out.Encode(work.Report{}); err != nil {
		return err
	}
	if err := in.Decode(new(struct{})); err != nil {
		return err
	}
	if t.Profile != "" {
		file, err := os.Create(t.Profile)
		if err != nil {
			return err
		}
		t.opened = append(t.opened, file)
		if err := pprof.StartCPUProfile(file); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	begun := time.Now()
	report, err := t.run(ctx)
	if err != nil {
		return err
	}
	report.Elapsed = time.Since(begun)
	return out.Encode(report)
}

func (t *task) close() {
	for _, c := range t.opened {
		_ = c.Close() // the job's result is known
	}
}

// connect makes a call on each connection, so that no measurement includes their setup.
func (t *task) connect(ctx context.Context) error {
	for range t.Clients {
		conn, err := t.dial()
		if err != nil {
			return err
		}
		if _, err := logv1.NewLogClient(conn).GetOffsets(ctx, &logv1.GetOffsetsRequest{}); err != nil {
			return err
		}
	}
	return nil
}

func (t *task) dial() (*grpc.ClientConn, error) {
	if t.Action == work.GetStubs {
		conn, err := grpc.NewClient("passthrough:///"+t.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		t.opened = append(t.opened, conn)
		t.stubs = append(t.stubs, logv1.NewKeysClient(conn))
		return conn, nil
	}
	c, err := client.Dial(t.Addr, nil)
	if err != nil {
		return nil, err
	}
	t.opened = append(t.opened, c)
	t.topics = append(t.topics, c.Topic(t.Topic))
	return c.Conn(), nil
}

func (t *task) run(ctx context.Context) (work.Report, error) {
	switch t.Action {
	case work.Stream:
		return t.stream(ctx)
	case work.Produce:
		return t.produce(ctx)
	case work.ReadOwned, work.ReadLent:
		return t.read(ctx)
	case work.GetStubs, work.GetClient:
		return t.getKeys(ctx)
	}
	return work.Report{}, errors.New("this worker lacks the action: build it again")
}

func (t *task) stream(ctx context.Context) (work.Report, error) {
	acked, err := work.ProduceWhile(ctx, t.topics[0], t.Window, t.values.At, work.Within(t.Count, t.Time))
	return work.Report{Records: acked}, err
}

func (t *task) produce(ctx context.Context) (work.Report, error) {
	var taken atomic.Int64
	return t.calls(ctx, func(ctx context.Context, caller int) error {
		value := t.values.At(int(taken.Add(1)) - 1)
		_, err := t.topics[caller%t.Clients].Produce(ctx, &logv1.Record{Value: value})
		return err
	})
}

func (t *task) calls(ctx context.Context, call func(ctx context.Context, caller int) error) (work.Report, error) {
	took, err := work.ClosedLoop(ctx, t.Callers, t.Time, call)
	return work.Report{Records: len(took), Latencies: took}, err
}

// lender is a client.Topic from v0.5.0 on. The worker must also compile with older releases.
type lender interface {
	Visit(ctx context.Context, from uint64, fn func(*logv1.Record) error) error
}

// read takes a new client for each pass, since gRPC chooses a connection's flow-control window partly by chance.
func (t *task) read(ctx context.Context) (work.Report, error) {
	pass := func(more func([]byte) bool) error {
		c, err := client.Dial(t.Addr, nil)
		if err != nil {
			return err
		}
		defer c.Close()
		topic := c.Topic(t.Topic)
		if t.Action == work.ReadOwned {
			return work.ConsumeWhile(ctx, topic.Consume, 0, more)
		}
		lending, ok := any(topic).(lender)
		if !ok {
			return errors.New("this release's client cannot lend records: pass -readers owned")
		}
		return work.ConsumeWhile(ctx, lending.Visit, 0, more)
	}
	n, err := t.values.Reread(pass, t.Count, work.During(t.Time))
	return work.Report{Records: n}, err
}

func (t *task) getKeys(ctx context.Context) (work.Report, error) {
	return t.calls(ctx, func(ctx context.Context, caller int) error {
		key := work.Key(rand.IntN(t.Count))
		rec, err := t.get(ctx, caller%t.Clients, key)
		if err == nil && !bytes.HasPrefix(rec.GetValue(), []byte(key)) {
			return fmt.Errorf("key %s has the value %q", key, rec.GetValue())
		}
		return err
	})
}

func (t *task) get(ctx context.Context, conn int, key string) (*logv1.Record, error) {
	if t.Action == work.GetClient {
		return t.topics[conn].Key(key).Get(ctx)
	}
	resp, err := t.stubs[conn].Get(ctx, &logv1.GetKeyRequest{Topic: t.Topic, Key: []byte(key)})
	return resp.GetRecord(), err
}
