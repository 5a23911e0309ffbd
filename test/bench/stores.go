package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	raftwal "github.com/hashicorp/raft-wal"
	tidwall "github.com/tidwall/wal"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// store is a log on the local disk, which stays open until the end of the scope.
type store struct {
	name string
	// append stores each record as an entry, and returns when they are durable.
	append func(records [][]byte) error
	// read reads an entry. The first has index 1.
	read func(index uint64) error
}

// openStores opens the commit log and the libraries that it is compared with.
func (b *bench) openStores() []store {
	log.SetOutput(io.Discard) // raft-boltdb warns about its size through the standard logger
	wal := must(raftwal.Open(b.tempDir(b.dir), raftwal.WithLogger(hclog.NewNullLogger())))
	b.cleanup(wal.Close)
	bolt := must(boltdb.New(boltdb.Options{Path: filepath.Join(b.tempDir(b.dir), "bolt"), MsgpackUseNewTimeFormat: true}))
	b.cleanup(bolt.Close)
	return []store{b.openCommitlog(b.tempDir(b.dir)), raftStore("raft-wal", wal), b.openTidwall(b.tempDir(b.dir)), raftStore("raft-boltdb", bolt)}
}

const segmentBytes = commitlog.DefaultSegmentBytes

// openRaw opens the baseline for a log: one write and one fdatasync per call, into preallocated files. It has no read.
func (b *bench) openRaw(dir string) store {
	var f vfs.File
	var buf []byte
	files := 0
	offset := int64(0)
	return store{name: "raw file", append: func(records [][]byte) (err error) {
		data := records[0]
		if len(records) > 1 {
			buf = buf[:0]
			for _, record := range records {
				buf = append(buf, record...)
			}
			data = buf
		}
		if f == nil || offset+int64(len(data)) > segmentBytes {
			files, offset = files+1, 0
			f, err = (vfs.OS{}).Create(filepath.Join(dir, fmt.Sprint(files)))
			if err != nil {
				return err
			}
			b.cleanup(f.Close)
			if err := errors.Join(f.Allocate(segmentBytes), f.Sync()); err != nil {
				return err
			}
		}
		_, err = f.WriteAt(data, offset)
		offset += int64(len(data))
		return errors.Join(err, f.Sync())
	}}
}

func (b *bench) openCommitlog(dir string) store {
	l := must(commitlog.Open(commitlog.Options{FS: vfs.OS{}, Dir: dir, ZeroAheadBytes: vfs.ZeroAheadBytes(dir)}))
	b.cleanup(l.Close)
	var entries []commitlog.Entry
	var last uint64
	return store{
		name: "commitlog",
		append: func(records [][]byte) error {
			entries = entries[:0]
			for _, record := range records {
				last++
				entries = append(entries, commitlog.Entry{Index: last, Term: 1, Data: record})
			}
			return l.Append(entries)
		},
		read: func(index uint64) error { _, err := l.Entry(index); return err },
	}
}

func raftStore(name string, s raft.LogStore) store {
	var entries []*raft.Log
	var last uint64
	var out raft.Log
	return store{
		name: name,
		append: func(records [][]byte) error {
			entries = entries[:0]
			for _, record := range records {
				last++
				entries = append(entries, &raft.Log{Index: last, Term: 1, Data: record})
			}
			return s.StoreLogs(entries)
		},
		read: func(index uint64) error { return s.GetLog(index, &out) },
	}
}

func (b *bench) openTidwall(dir string) store {
	l := must(tidwall.Open(dir, &tidwall.Options{SegmentSize: segmentBytes, NoCopy: true, SegmentCacheSize: 2}))
	b.cleanup(l.Close)
	var batch tidwall.Batch
	var last uint64
	return store{
		name: "tidwall/wal",
		append: func(records [][]byte) error {
			batch.Clear()
			for _, record := range records {
				last++
				batch.Write(last, record)
			}
			return l.WriteBatch(&batch)
		},
		read: func(index uint64) error { _, err := l.Read(index); return err },
	}
}
