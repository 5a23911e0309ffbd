package raftnet

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"
)

// A follower appends remarks for its leader to its id, in the header's address of each response to an
// AppendEntries. The library ignores the headers of responses, and a leader of another version skips remarks
// that it does not know. Remarks need only the connection that the leader opened.
//
//	id { \x00 remark }
//
//	!<id>                       this node cannot connect to that one
//	to:<term>:<number>:<id>     the leader of that term is asked to transfer leadership to that
//	                            node, "" for any; the number tells one request from the next
//	read                        clients read from this node
//	spent                       this node has no space even for the entries of consumers
//	speed:<report>              how fast this node is; package slowness has the format
//	low                         this node is below its reserve; it comes last
const (
	remarkSeparator = "\x00"
	remarkUnreached = "!"
	remarkTransfer  = "to:"
	remarkReaders   = "read"
	remarkSpent     = "spent"
	remarkSpeed     = "speed:"
)

// Remarks are what a follower tells its leader, besides that its disk is low.
type Remarks struct {
	Unreached   []string         // voters that it cannot connect to
	Transfer    *TransferRequest // nil: it asks for none
	HasReaders  bool             // clients read from it
	IsExhausted bool             // it has no space even for the entries of consumers
	Speed       []byte           // how fast it is; ReadRemarks returns a part of its argument
}

// TransferRequest asks the leader of a term to transfer its leadership.
type TransferRequest struct {
	Term, Number uint64
	Target       string // "": any suitable node
}

// Encode returns the remarks in the form that follows an id; empty when there are none.
func (r Remarks) Encode() []byte {
	var b []byte
	for _, id := range r.Unreached {
		b = append(b, remarkSeparator+remarkUnreached+id...)
	}
	if t := r.Transfer; t != nil {
		b = fmt.Appendf(b, "%s%s%d:%d:%s", remarkSeparator, remarkTransfer, t.Term, t.Number, t.Target)
	}
	if r.HasReaders {
		b = append(b, remarkSeparator+remarkReaders...)
	}
	if r.IsExhausted {
		b = append(b, remarkSeparator+remarkSpent...)
	}
	if len(r.Speed) > 0 {
		b = fmt.Appendf(b, "%s%s%s", remarkSeparator, remarkSpeed, r.Speed)
	}
	return b
}

// ReadRemarks returns the remarks in the address of a response's header. It skips unknown ones.
func ReadRemarks(addr []byte) (r Remarks) {
	_, remarks, _ := bytes.Cut(addr, []byte(remarkSeparator))
	for part := range bytes.SplitSeq(remarks, []byte(remarkSeparator)) {
		if id, ok := bytes.CutPrefix(part, []byte(remarkUnreached)); ok && len(r.Unreached) < maxPeers {
			r.Unreached = append(r.Unreached, string(id))
		} else if text, ok := bytes.CutPrefix(part, []byte(remarkTransfer)); ok {
			r.Transfer = readTransfer(text)
		} else if string(part) == remarkReaders {
			r.HasReaders = true
		} else if string(part) == remarkSpent {
			r.IsExhausted = true
		} else if report, ok := bytes.CutPrefix(part, []byte(remarkSpeed)); ok {
			r.Speed = report
		}
	}
	return r
}

// readTransfer returns the request in a remark, nil if there is none.
func readTransfer(text []byte) *TransferRequest {
	f := bytes.SplitN(text, []byte(":"), 3)
	if len(f) != 3 {
		return nil
	}
	term, errTerm := strconv.ParseUint(string(f[0]), 10, 64)
	number, errNumber := strconv.ParseUint(string(f[1]), 10, 64)
	if errTerm != nil || errNumber != nil {
		return nil
	}
	return &TransferRequest{Term: term, Number: number, Target: string(f[2])}
}

// addRemarks puts encoded remarks into a response.
func addRemarks(resp *raft.RPCResponse, encoded []byte) {
	if r, ok := resp.Response.(*raft.AppendEntriesResponse); ok && resp.Error == nil {
		r.RPCHeader.Addr = append(bytes.Clone(r.RPCHeader.Addr), encoded...)
	}
}
