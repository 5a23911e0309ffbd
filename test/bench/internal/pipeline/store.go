package pipeline

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/pkg/vfs"
)

const (
	segmentBytes = 64 << 20
	syncBlocks   = 16 // the most blocks that share a sync
)

// store is the work of a leader or a follower for one connection. Its buffers go round: from free to arrived when a
// block is received, and back when that is written.
type store struct {
	Server
	caller        io.ReadWriter
	followers     []io.ReadWriter
	free, arrived chan block

	mu     sync.Mutex
	synced []int // how many blocks this server has synced, and then each follower; guarded by mu
	acked  int   // guarded by mu
}

func (s Server) startStore(ctx context.Context, g *errgroup.Group, caller io.ReadWriter, followers []io.ReadWriter) {
	st := &store{
		Server: s, caller: caller, followers: followers, synced: make([]int, 1+len(followers)),
		free: make(chan block, windowBlocks), arrived: make(chan block, windowBlocks),
	}
	for range windowBlocks {
		st.free <- nil
	}
	g.Go(func() error { return st.receive(ctx) })
	g.Go(st.write)
	for i := range followers {
		g.Go(func() error { return st.countAcks(i) })
	}
}

// receive passes each block to the followers and to write.
func (s *store) receive(ctx context.Context) error {
	defer close(s.arrived)
	var spare block
	for {
		var b block
		select {
		case b = <-s.free:
		case <-ctx.Done():
			return ctx.Err()
		}
		b, err := readBlock(b, s.caller)
		if err != nil {
			return err
		}
		if s.Role == Follower {
			err = b.verify()
		} else {
			_, err = b.walk(func([]byte) bool { return true }) // a leader checks what a client sends
			if s.Compresses {
				b, spare = b.compress(spare), b
			}
			b.seal()
		}
		if err != nil {
			return err
		}
		for _, f := range s.followers {
			if _, err := f.Write(b); err != nil {
				return err
			}
		}
		s.arrived <- b
	}
}

// write fills one segment after the other, until receive ends.
func (s *store) write() error {
	for {
		segment, err := vfs.OS{}.Create(filepath.Join(s.Path, fmt.Sprint(time.Now().UnixNano())))
		if err != nil {
			return err
		}
		if isFull, err := s.fillSegment(segment); !isFull {
			return err
		}
	}
}

// fillSegment syncs all blocks that have arrived together.
func (s *store) fillSegment(segment vfs.File) (isFull bool, _ error) {
	defer segment.Close()
	if err := segment.Allocate(segmentBytes); err != nil {
		return false, err
	}
	var end int64
	unsynced := 0
	for b := range s.arrived {
		if _, err := segment.WriteAt(b, end); err != nil {
			return false, err
		}
		end += int64(len(b))
		unsynced++
		s.free <- b
		isFull = end >= segmentBytes-blockBytes
		if !isFull && unsynced < syncBlocks && len(s.arrived) > 0 {
			continue
		}
		if err := segment.Sync(); err != nil {
			return false, err
		}
		if err := s.noteSynced(0, unsynced); err != nil || isFull {
			return err == nil, err
		}
		unsynced = 0
	}
	return false, nil
}

func (s *store) countAcks(follower int) (err error) {
	var ack block
	for {
		ack, err = readBlock(ack, s.followers[follower])
		if err != nil {
			return err
		}
		if err := s.noteSynced(1+follower, 1); err != nil {
			return err
		}
	}
}

// noteSynced acknowledges the blocks that this server has synced, and also one of its followers if it has any.
func (s *store) noteSynced(member, blocks int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.synced[member] += blocks
	durable := s.synced[0]
	if len(s.followers) > 0 {
		durable = min(durable, slices.Max(s.synced[1:]))
	}
	if durable == s.acked {
		return nil
	}
	acks := slices.Repeat(newBlock(nil, 0), durable-s.acked)
	s.acked = durable
	_, err := s.caller.Write(acks)
	return err
}
