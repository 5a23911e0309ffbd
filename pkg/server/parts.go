package server

import (
	"errors"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// prepareParts checks each group of parts, and returns them as one write. It modifies the parts in place: it converts
// their records to the stored form, or marks them as refused.
func (s *Server) prepareParts(by caller, parts []record.Part) write {
	w := write{batch: replica.Batch{Parts: parts, Timestamp: s.cfg.Clock().UnixNano()}}
	bytesLeft := entry.MaxBatchBytes
	for at, group := range record.Groups(parts) {
		if err := s.storeGroup(by, group, w.batch.Timestamp, bytesLeft); err != nil {
			w.refuse(at, len(group), err)
		}
		for i := range group {
			w.batch.Count += group[i].Count
		}
		bytesLeft -= partBytes(group)
	}
	w.batch.Creator = by.creator(parts...)
	return w
}

// refuse marks a group of n parts as refused, starting at the given index. The group stays in the batch without its
// records, so that the producer's sequence number advances and the other groups are not affected.
func (w *write) refuse(at, n int, err error) {
	if w.refused == nil {
		w.refused = make([]error, len(w.batch.Parts))
	}
	for i := at; i < at+n; i++ {
		p := &w.batch.Parts[i]
		w.refused[i] = err
		p.Refused, p.Records, p.Done = true, nil, nil
	}
}

// storeGroup converts the records of a group to their stored form, or returns why the group is refused. bytesLeft
// is the free space in the batch.
func (s *Server) storeGroup(by caller, group []record.Part, now int64, bytesLeft int) error {
	for i := range group {
		p := &group[i]
		if _, err := s.permit(by, p.Topic); err != nil {
			return err
		}
		stored, err := record.StoreBatch(p.Records, p.Count, s.cfg.MaxRecordBytes, now)
		if err != nil {
			return recorderr.Refusal("", err)
		}
		p.Records = stored
	}
	if n := partBytes(group); n > bytesLeft {
		return apierr.Invalid{Field: "records", Why: fmt.Sprintf("%d bytes, but the batch has room for %d", n, bytesLeft)}
	}
	return s.permitDone(by, group[0].Done)
}

// partBytes returns the bytes of the parts' records.
func partBytes(parts []record.Part) (n int) {
	for i := range parts {
		n += len(parts[i].Records)
	}
	return n
}

// pendingParts is the PendingBatch of a batch with parts. It adds this server's own refusals to the state machine's result.
type pendingParts struct {
	PendingBatch
	s       *Server
	parts   []record.Part
	refused []error // see write.refused
}

// Result returns the outcome of each part. FirstOffset is that of the first part, and Duplicate is set if any part is
// a duplicate.
func (p *pendingParts) Result() (replica.Result, error) {
	r, err := p.PendingBatch.Result()
	if err != nil {
		return r, err
	}
	r.Parts = slices.Clone(r.Parts)
	for at, group := range record.Groups(p.parts) {
		end := at + len(group)
		for err := p.refusalOf(r, at, end); at < end; at++ {
			r.Parts[at].Err = err
			r.Duplicate = r.Duplicate || r.Parts[at].Duplicate
		}
	}
	r.FirstOffset = r.Parts[0].Offset
	return r, nil
}

// refusalOf returns the error of the group of parts [at, end), or nil if its records are in the log.
// The records may be in the log although this node refused them, if an earlier attempt was allowed.
func (p *pendingParts) refusalOf(r replica.Result, at, end int) error {
	first, result := &p.parts[at], r.Parts[at]
	e, refused := errors.AsType[*replica.TopicError](result.Err)
	switch {
	case refused && first.Refused:
		return p.refused[at]
	case refused && e.Verdict == machine.KeyReused && p.s.checkReuse(e.Topic, e.Next, r.Position, p.parts[e.Part].Records) == nil:
		// The request may be a genuine retry, if one of its topics was deleted or a request key was forgotten. Report
		// an unknown outcome, because after a refusal the client would send the records again under another id.
		return apierr.OutcomeUnknown{Topic: e.Topic, Offset: uint64(e.Next)}
	case result.Err != nil || !result.Duplicate || result.Resent || first.Key == record.Key{}:
		return result.Err
	}
	for i := at; i < end; i++ {
		if err := p.s.checkReuse(p.parts[i].Topic, r.Parts[i].Offset, r.Position, p.parts[i].Records); err != nil {
			return err
		}
	}
	return nil
}

// firstRefusal returns the error of a batch's first group of parts. A request from a client has only one group.
func firstRefusal(r replica.Result) error {
	if len(r.Parts) == 0 {
		return nil
	}
	return r.Parts[0].Err
}
