// Command client is a naive client of the log. It knows the address of a proxy and the service's generated
// stub, and nothing of nodes, leaders or failovers. It appends numbered records, reads them back as they come,
// and counts.
//
//	acked 1234  read 1234  repeated 0  longest wait 12ms
//
// It prints its progress once a second. When asked to stop, it finishes the calls in progress. It fails if a
// record is missing, duplicated or out of order.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func main() { os.Exit(run()) }

func run() int {
	address := flag.String("address", cmp.Or(os.Getenv("LOGD_ADDR"), "127.0.0.1:8410"), "the address of a proxy; LOGD_ADDR sets the default")
	producers := flag.Int("producers", 8, "the number of concurrent producers")
	rate := flag.Int("rate", 200, "records per second")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if *producers < 1 || *rate < 1 {
		fmt.Fprintln(os.Stderr, "client: -producers and -rate must be at least 1")
		return 2
	}
	if err := load(ctx, *address, *producers, *rate); err != nil {
		fmt.Fprintln(os.Stderr, "client:", err)
		return 1
	}
	return 0
}

// transport returns mutual TLS if LOGD_CACERT, LOGD_CERT and LOGD_KEY name the files for it. Otherwise it
// returns plaintext, which a proxy accepts only on its own machine.
func transport() (credentials.TransportCredentials, error) {
	file := os.Getenv("LOGD_CACERT")
	if file == "" {
		return insecure.NewCredentials(), nil
	}
	ca, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s contains no certificate", file)
	}
	cert, err := tls.LoadX509KeyPair(os.Getenv("LOGD_CERT"), os.Getenv("LOGD_KEY"))
	if err != nil {
		return nil, err
	}
	return credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, Certificates: []tls.Certificate{cert}}), nil
}

// loader produces records, reads them back and counts them.
type loader struct {
	log   logv1.LogClient
	runID string // distinguishes its records from those of other clients and earlier runs

	acked, retries atomic.Uint64
	longestWait    atomic.Int64 // nanoseconds from a record's first attempt to its outcome

	read, duplicates, outOfOrder atomic.Uint64 // records read, read twice, and read after a gap
}

// shutdownTimeout is how long calls in progress may take at the end.
const shutdownTimeout = 30 * time.Second

func load(ctx context.Context, address string, producers, rate int) error {
	creds, err := transport()
	if err != nil {
		return err
	}
	// A proxy that is down usually restarts quickly. By default, gRPC backs off to one attempt every two minutes.
	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = time.Second
	// gRPC accepts 4 MiB by default, but Kafka's clients can write records of 8 MiB.
	largeRecords := grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20))
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(creds), largeRecords,
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 5 * time.Second}))
	if err != nil {
		return err
	}
	defer conn.Close()
	var id [4]byte
	_, _ = rand.Read(id[:]) // never fails
	l := &loader{log: logv1.NewLogClient(conn), runID: hex.EncodeToString(id[:])}

	// Cancelling ctx only asks the client to stop. Calls use a context that outlives it, so that they can finish.
	callCtx, cancelCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelCalls()
	from, err := l.nextOffset(ctx)
	if err != nil {
		return err
	}
	tailDone := make(chan struct{})
	go func() { // runs until its context is cancelled, and is waited for below
		defer close(tailDone)
		l.tail(callCtx, from, producers)
	}()
	var producing sync.WaitGroup
	for p := range producers {
		producing.Go(func() { l.produce(ctx, callCtx, p, time.Duration(producers)*time.Second/time.Duration(rate)) })
	}

	progress := time.NewTicker(time.Second)
	defer progress.Stop()
	for ctx.Err() == nil {
		select {
		case <-progress.C:
			fmt.Println(l)
		case <-ctx.Done():
		}
	}
	time.AfterFunc(shutdownTimeout, cancelCalls)
	producing.Wait()
	for callCtx.Err() == nil && l.read.Load() < l.acked.Load() {
		select {
		case <-progress.C:
		case <-callCtx.Done():
		}
	}
	cancelCalls()
	<-tailDone
	missing := l.acked.Load() - min(l.read.Load(), l.acked.Load())
	fmt.Printf("%v  lost %d  twice %d  out of turn %d\n", l, missing, l.duplicates.Load(), l.outOfOrder.Load())
	if missing > 0 || l.duplicates.Load() > 0 || l.outOfOrder.Load() > 0 {
		return fmt.Errorf("the log of run %s differs from the acknowledged records", l.runID)
	}
	return nil
}

func (l *loader) String() string {
	return fmt.Sprintf("acked %d  read %d  repeated %d  longest wait %v",
		l.acked.Load(), l.read.Load(), l.retries.Load(), time.Duration(l.longestWait.Load()).Round(time.Millisecond))
}

// retryDelay is the pause before a retry.
const retryDelay = 200 * time.Millisecond

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// nextOffset returns the log's current next offset, where reading begins.
func (l *loader) nextOffset(ctx context.Context) (uint64, error) {
	for logged := false; ; logged = true {
		res, err := l.log.GetOffsets(ctx, &logv1.GetOffsetsRequest{})
		if err == nil {
			return res.GetNext(), nil
		}
		if !logged {
			fmt.Fprintln(os.Stderr, "client: waiting for the log:", err)
		}
		if !sleep(ctx, retryDelay) {
			return 0, err
		}
	}
}

// produce appends one record after the other until ctx ends. The proxy hides failures in the cluster, but the
// proxy itself may stop. A call that fails is repeated with the same request id, so its record is still in the
// log only once.
func (l *loader) produce(ctx, callCtx context.Context, p int, interval time.Duration) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		value := fmt.Sprintf("%s %d %d", l.runID, p, i)
		call := metadata.AppendToOutgoingContext(callCtx, "logd-request-id", strings.ReplaceAll(value, " ", "-"))
		for began := time.Now(); ; l.retries.Add(1) {
			_, err := l.log.Produce(call, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
			for waited := int64(time.Since(began)); ; {
				if current := l.longestWait.Load(); waited <= current || l.longestWait.CompareAndSwap(current, waited) {
					break
				}
			}
			if err == nil {
				l.acked.Add(1)
				break
			}
			if !sleep(callCtx, retryDelay) {
				fmt.Fprintf(os.Stderr, "client: the outcome of %s is unknown: %v\n", value, err)
				return
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// tail reads the log from an offset on, and checks that each producer's records come in order.
func (l *loader) tail(ctx context.Context, from uint64, producers int) {
	next := make([]int, producers)
	for ctx.Err() == nil {
		stream, err := l.log.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: from})
		for err == nil {
			var res *logv1.ConsumeResponse
			res, err = stream.Recv()
			if err != nil {
				break
			}
			if got := res.GetRecord().GetOffset(); got != from {
				fmt.Fprintf(os.Stderr, "client: got offset %d, expected %d\n", got, from)
				l.outOfOrder.Add(1)
			}
			from = res.GetRecord().GetOffset() + 1
			var run string
			var p, i int
			if _, err := fmt.Sscanf(string(res.GetRecord().GetValue()), "%s %d %d", &run, &p, &i); err != nil || run != l.runID || p >= producers {
				continue // another client's record
			}
			switch {
			case i < next[p]:
				l.duplicates.Add(1)
			case i > next[p]:
				l.outOfOrder.Add(1)
				next[p] = i + 1
				l.read.Add(1)
			default:
				next[p]++
				l.read.Add(1)
			}
		}
		sleep(ctx, retryDelay)
	}
}
