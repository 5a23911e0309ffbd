package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/test/bench/internal/pipeline"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

// pipelineCommand is the first argument with which this program runs as a server of the minimal pipeline.
const pipelineCommand = "serve-pipeline"

// servePipeline serves clients until it fails. settings is a pipeline.Server in JSON.
func servePipeline(ctx context.Context, addr, settings string) error {
	var server pipeline.Server
	if err := json.Unmarshal([]byte(settings), &server); err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return server.Serve(ctx, listener, func(err error) { fmt.Fprintln(os.Stderr, "a connection has ended:", err) })
}

// limitPipeline is a minimal pipeline. It takes the addresses and certificates of a cluster that is never started.
type limitPipeline struct {
	unstarted *cluster
	processes target
	addr      string // of the relay
}

// newPipeline prepares a pipeline that lasts until the end of the scope.
func (b *bench) newPipeline() *limitPipeline {
	c := must(harness.New(harness.Options{Dir: b.tempDir(b.dir)}))
	b.cleanup(c.Close)
	return &limitPipeline{unstarted: &cluster{Cluster: c}, addr: c.Addr(tunnelHost, 8410)}
}

// startServer returns when a server of the pipeline accepts connections.
func (b *bench) startServer(ctx context.Context, p *limitPipeline, name, addr string, s pipeline.Server) *harness.Process {
	s.Certs = p.unstarted.Cert(name)
	process := b.start(p.unstarted, name, must(os.Executable()), pipelineCommand, addr, string(must(json.Marshal(s))))
	await(ctx, "the pipeline's "+string(s.Role), func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return process
}

// startNode starts a server in the place of a node.
func (b *bench) startNode(ctx context.Context, p *limitPipeline, i int, s pipeline.Server) pipeline.Peer {
	n := p.unstarted.Nodes[i]
	p.processes.nodes = append([]*harness.Process{b.startServer(ctx, p, n.Name, n.RPC, s)}, p.processes.nodes...) // the leader starts last
	return pipeline.Peer{Name: n.Name, Addr: n.RPC}
}

func (b *bench) startRelay(ctx context.Context, p *limitPipeline, to pipeline.Peer) {
	p.processes.proxy = b.startServer(ctx, p, "client", p.addr, pipeline.Server{Role: pipeline.Relay, Peers: []pipeline.Peer{to}})
}

// dial connects to the relay. The connection is closed when ctx ends.
func (p *limitPipeline) dial(ctx context.Context) net.Conn {
	conn := must(new(net.Dialer).DialContext(ctx, "tcp", p.addr))
	context.AfterFunc(ctx, func() { conn.Close() })
	return conn
}

// limitOfWrites writes to a new pipeline: for d, or n records if d is 0. It stores at most n records.
func (b *bench) limitOfWrites(ctx context.Context, v values, n int, d time.Duration, compresses bool) figures {
	ctx = b.limited(ctx, d)
	p := b.newPipeline()
	follower := func(i int) pipeline.Peer {
		return b.startNode(ctx, p, i, pipeline.Server{Role: pipeline.Follower, Path: b.tempDir(b.dir)})
	}
	leader := pipeline.Server{Role: pipeline.Leader, Path: b.tempDir(b.dir), Compresses: compresses, Peers: []pipeline.Peer{follower(1), follower(2)}}
	b.startRelay(ctx, p, b.startNode(ctx, p, 0, leader))
	conn := p.dial(ctx)
	must(pipeline.Write(conn, v.Values, work.UpTo(1))) // waits for the handshakes
	b.settle(ctx)
	return p.processes.observe(func() result {
		begun := time.Now()
		acked := must(pipeline.Write(conn, v.Values, work.Within(n, d)))
		return bulkResult(acked, v.Size, time.Since(begun))
	})
}

// storage says where records are compressed on their way from a node's file to a reader.
type storage string

const (
	plainStorage    storage = "plain"
	decodedByNode   storage = "decoded by the node"
	decodedByReader storage = "decoded by the reader"
)

// storageOf returns a way of compressing, unless that would only slow down the pipeline.
func storageOf(v values, compressed storage) storage {
	if !v.canShrink() {
		return plainStorage
	}
	return compressed
}

// limitOfReads starts a pipeline with n records that lasts until the end of the scope. The result reads them for a time.
func (b *bench) limitOfReads(ctx context.Context, v values, n int, how storage) func(time.Duration) figures {
	p := b.newPipeline()
	source := pipeline.Server{Role: pipeline.Source, Path: filepath.Join(p.unstarted.Dir(), "records"), Decompresses: how == decodedByNode}
	check(pipeline.WriteFile(source.Path, v.Values, n, how != plainStorage))
	b.startRelay(ctx, p, b.startNode(ctx, p, 0, source))
	return func(d time.Duration) figures {
		ctx := b.limited(ctx, d)
		pass := func(more func([]byte) bool) error {
			conn := p.dial(ctx)
			defer conn.Close()
			return pipeline.Read(conn, more)
		}
		b.settle(ctx)
		return p.processes.observe(func() result {
			begun := time.Now()
			done := must(v.Reread(pass, n, work.During(d)))
			return bulkResult(done, v.Size, time.Since(begun))
		})
	}
}
