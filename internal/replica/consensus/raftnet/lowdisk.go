package raftnet

import (
	"bytes"
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// refusedPause is how long a leader waits before it offers records again to a node that refuses
// them.
const refusedPause = time.Second

// ErrRefused is the response of a node that accepts no more records. The leader receives it as the start of
// an error text.
var ErrRefused = errors.New("disk below its reserve: no records are taken")

// lowSuffix ends the header's address in a response to an AppendEntries while the node is below its reserve.
// The library ignores the headers of responses. Every heartbeat thus reports the disk's state, and a new
// leader knows it at once.
var lowSuffix = []byte("\x00low")

// addLowSuffix adds lowSuffix to a response. If the node refused entries only because its disk is full, addLowSuffix
// sets the response's error to ErrRefused instead: Success=false would make the leader search back through its log
// needlessly.
func addLowSuffix(resp *raft.RPCResponse, full bool) {
	r, ok := resp.Response.(*raft.AppendEntriesResponse)
	if !ok || resp.Error != nil {
		return
	}
	if full && !r.Success {
		resp.Error = ErrRefused
		return
	}
	addRemarks(resp, lowSuffix)
}

// IsRefusal reports whether err says that a peer refused entries because it is low on disk space.
func IsRefusal(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), ErrRefused.Error())
}

// IsLow reports whether the node that gave a response is below its reserve.
func IsLow(resp *raft.AppendEntriesResponse) bool { return bytes.HasSuffix(resp.Addr, lowSuffix) }

// retryWithoutRecords retries a request to a peer that refuses records. It sends only the commit index and the entries
// before the first entry with records, so that the peer applies the retention entries that it has. It pauses first: an
// error would make Raft back off longer and longer, and a quick success would make it retry at once. It shortens req
// in place; Raft reads req afterwards, and so knows which entries were left out.
func (t *Transport) retryWithoutRecords(req *raft.AppendEntriesRequest, call func() error) error {
	if !wait.SleepUnless(refusedPause, t.ctx.Done()) {
		return errTransportClosed
	}
	n := 0
	for n < len(req.Entries) && !HasRecords(req.Entries[n]) {
		n++
	}
	req.Entries = req.Entries[:n]
	err := t.retryOnClosedConn(call)
	if IsRefusal(err) && n > 0 { // there is no space for these either
		req.Entries = nil
		err = t.retryOnClosedConn(call)
	}
	return err
}

// HasRecords reports whether an entry brings records.
func HasRecords(e *raft.Log) bool {
	return e.Type == raft.LogCommand && entry.HasRecords(e.Data)
}
