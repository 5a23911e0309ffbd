package raftnet

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/replica/entry"
)

// refusedPause is how long a leader waits before it offers records again to a node that refuses
// them.
const refusedPause = time.Second

// ErrRefused begins the answer of a node that takes no records any more. It
// comes back over the wire as text.
var ErrRefused = errors.New("disk below its reserve: no records are taken")

// lowMark ends the address in the header of an answer to an AppendEntries when
// the node that gives it is below its reserve. The library reads no header of an
// answer. So every heartbeat brings news, and a leader knows how its voters stand
// as soon as it leads.
var lowMark = []byte("\x00low")

// markLow marks an answer, and makes an RPC error of one that refuses entries
// only because the disk is full: told so by Success=false, a leader would go back
// in its log, entry by entry, for nothing.
func markLow(resp *raft.RPCResponse, full bool) {
	r, ok := resp.Response.(*raft.AppendEntriesResponse)
	if !ok || resp.Error != nil {
		return
	}
	if full && !r.Success {
		resp.Error = ErrRefused
		return
	}
	r.RPCHeader.Addr = append(bytes.Clone(r.RPCHeader.Addr), lowMark...)
}

// IsRefusal reports whether a peer refuses entries for its disk.
func IsRefusal(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), ErrRefused.Error())
}

// IsLow reports whether the node that gave an answer is below its reserve.
func IsLow(resp *raft.AppendEntriesResponse) bool { return bytes.HasSuffix(resp.Addr, lowMark) }

// withoutRecords is what remains to be done for a peer that refuses records: it
// gets what comes before them, and the commit index, so that it applies the
// retention it has. Told of the failure, Raft would wait longer and longer; told
// nothing, it would come back at once. It reads the struct it passed, and so
// knows what was left out.
func (t *Transport) withoutRecords(req *raft.AppendEntriesRequest, call func() error) error {
	timer := time.NewTimer(refusedPause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.ctx.Done():
		return errTransportClosed
	}
	n := 0
	for n < len(req.Entries) && !HasRecords(req.Entries[n]) {
		n++
	}
	req.Entries = req.Entries[:n]
	err := t.again(call)
	if IsRefusal(err) && n > 0 { // there is no room for these either
		req.Entries = nil
		err = t.again(call)
	}
	return err
}

// HasRecords reports whether an entry brings records.
func HasRecords(e *raft.Log) bool {
	return e.Type == raft.LogCommand && entry.HasRecords(e.Data)
}
