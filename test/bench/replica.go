package main

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

const nodeID = "bench.00000001"

// openReplica opens a cluster of one node in this process. It stores all that a real node does.
func (b *bench) openReplica(fsys vfs.FS, dir string) *replica.Replica {
	r := must(replica.Open(replica.Config{
		ID: nodeID, FS: fsys, Dir: dir, ZeroAheadBytes: vfs.ZeroAheadBytes(dir),
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("there is no other node") },
	}))
	b.cleanup(r.Close)
	return r
}

// leadAlone runs a new replica, and returns it once it leads.
func (b *bench) leadAlone(ctx context.Context, fsys vfs.FS, dir string) *replica.Replica {
	r := b.openReplica(fsys, dir)
	ctx = b.background(ctx, 1, func(ctx context.Context, _ int) error { return r.Run(ctx) })
	check(r.Bootstrap(ctx, "00000000-0000-4000-8000-000000000001", []string{nodeID}))
	await(ctx, "the election", func(context.Context) error {
		if !r.View().IsLeader {
			return errors.New("the node does not lead")
		}
		return nil
	})
	return r
}

// framed returns n records as a batch holds them.
func framed(n, size int) (data []byte) {
	for _, value := range newRecords(n, size) {
		data = append(binary.AppendUvarint(data, uint64(size)), value...)
	}
	return data
}

// submit appends batches of n records, and returns their bytes. Batches that are in flight together may share an entry.
func submit(ctx context.Context, r *replica.Replica, batches, n, size, inFlight int) int {
	data := framed(n, size)
	batch := replica.Batch{
		Count: uint32(n), Timestamp: time.Now().UnixNano(),
		Parts: []record.Part{{Topic: record.DefaultTopic, Count: uint32(n), Records: data}},
	}
	pending := make([]*replica.PendingBatch, batches)
	for i := range batches + inFlight {
		if i >= inFlight {
			must(pending[i-inFlight].Wait(ctx))
			pending[i-inFlight] = nil
		}
		if i < batches {
			pending[i] = must(r.Submit(batch))
		}
	}
	return batches * len(data)
}

// countingFS counts the bytes that are written to its files.
type countingFS struct {
	vfs.OS
	written atomic.Int64
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (f *countingFS) count(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return countingFile{file, f}, nil
}

func (f *countingFS) Create(name string) (vfs.File, error) { return f.count(f.OS.Create(name)) }
func (f *countingFS) OpenReadWrite(name string) (vfs.File, error) {
	return f.count(f.OS.OpenReadWrite(name))
}

func (f countingFile) WriteAt(b []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(b, off)
	f.fs.written.Add(int64(n))
	return n, err
}
