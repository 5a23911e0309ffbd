package consume

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/pkg/apierr"
)

// verdict says how a read continues after a node's error.
type verdict int

const (
	tryAnother     verdict = iota // another node may respond
	askLeader                     // the client may get this error only from the leader
	returnToClient                // the error is the client's response
)

// isResponse returns whether err is the node's response to what it was asked. Otherwise the node
// has failed.
func isResponse(err error) bool {
	info, ok := apierr.From(err)
	if ok {
		return true
	}
	switch info.Code {
	case codes.DataLoss, codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument, codes.Unimplemented:
		return true
	}
	return false
}

// isAboutOffsets returns whether err reports an offset or a position outside the log.
func isAboutOffsets(err error) bool {
	switch apierr.ReasonOf(err) {
	case apierr.ReasonOutOfRange, apierr.ReasonPositionUnknown:
		return true
	}
	return false
}

// isBeyondEnd returns whether err says that the topic ends before the asked offset.
func isBeyondEnd(err error) bool {
	var outside apierr.OutOfRange
	return errors.As(err, &outside) && outside.Next < outside.Offset
}

// prepareRetry prepares the next attempt after the given node has returned err. If no other node would respond
// differently, it returns the error for the client.
func (r *reader) prepareRetry(up route.Upstream, isLeader bool, err error) error {
	if r.isLost(up.ID(), err) {
		return relay.Refusal(err)
	}
	switch r.classify(up, isLeader, err) {
	case returnToClient:
		return relay.Refusal(err)
	case askLeader:
		r.leaderOnly = true
	}
	r.tried = append(r.tried, up.ID())
	return nil
}

// isLost notes a node's error, and returns whether every node has reported corruption or a failing bucket for longer
// than a repair takes. The client would otherwise wait forever, and never learn why.
func (r *reader) isLost(id string, err error) bool {
	if info, _ := apierr.From(err); status.Code(err) != codes.DataLoss && info.Metadata[apierr.KeyBucket] != string(apierr.BucketFailing) {
		delete(r.failingSince, id)
		return false
	}
	if r.failingSince == nil {
		r.failingSince = make(map[string]time.Time)
	}
	if r.failingSince[id].IsZero() {
		r.failingSince[id] = time.Now()
	}
	// While one node has not reported the failure, it may have the records.
	for node := range r.table.Nodes {
		if since, ok := r.failingSince[node]; !ok || time.Since(since) < r.svc.relay.HoldTimeout/2 {
			return false
		}
	}
	return len(r.table.Nodes) > 0
}

// classify returns the verdict on a node's error. It sends package control a hint if the node has failed or does not
// lead.
func (r *reader) classify(up route.Upstream, isLeader bool, err error) verdict {
	switch {
	case errors.Is(err, errClosed):
		return tryAnother // a node may close its streams at will
	case !isResponse(err):
		r.svc.relay.Hints.Failed(up.ID(), err)
		return tryAnother
	}
	up.Answered()
	info, _ := apierr.From(err)
	switch info.Reason {
	case apierr.ReasonOutOfRange:
		// A follower may merely lack the record, so only the leader says where the log ends (X29).
		if isLeader || r.linearizable {
			return returnToClient
		}
		return askLeader
	case apierr.ReasonBehind:
		r.svc.metrics.sessionWaits.Inc()
		return tryAnother
	case apierr.ReasonPositionUnknown:
		if isLeader {
			return returnToClient
		}
		return askLeader
	case apierr.ReasonNotLeader:
		_ = r.svc.relay.ReportNotLeader(up.ID(), info) // the routing table supplies the next leader
		return tryAnother
	case apierr.ReasonDraining, apierr.ReasonOverloaded:
		return tryAnother
	}
	if info.Reason == "" && info.Code == codes.DataLoss {
		// The node has corrupt records there until it has repaired them. Its other records are
		// good, so this does not count against the node.
		return tryAnother
	}
	return returnToClient
}
