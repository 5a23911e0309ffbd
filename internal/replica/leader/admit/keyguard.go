package admit

import (
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The deletion that finishes a unique job (uniquejobs.go) changes a key on behalf of an old record. It must not undo what has
// happened to the key since. The state machine has no index of keys, so the leader looks the key up, and does one of three things:
//
//   - It lets the group pass with a watch (batcher.KeyWatch). If a write of the key gets between the lookup and the
//     group, the batcher refuses the group, and the leader submits a copy for a new decision.
//   - It replaces the group by a substitute (batcher.Substitute): an action that leaves the key alone, and whose result
//     the client gets.
//   - It refuses the group.

// maxKeyRetries is how often the leader submits a group again because a write of its key has overtaken it.
const maxKeyRetries = 3

// guardedGroup is an atomic group with a `done` token, in a batch that is being submitted.
type guardedGroup struct {
	s       *Submitter
	client  batcher.Client
	parts   []record.Part
	retries int // how many more times the leader may submit it again

	watched *batcher.KeyWatch // set if the group passes only while its key is unchanged
}

// guardKeys watches, replaces or refuses the groups that finish a unique job. It needs the tokens as resolveTokens leaves them.
func (s *Submitter) guardKeys(b *batcher.Batch, retries int) {
	for at, parts := range record.Groups(b.Parts) {
		done := parts[0].Done
		isAck := done != nil && done.Action == record.Done && done.Queue
		if !isAck || !slices.ContainsFunc(parts, func(p record.Part) bool { return deletesKey(&p, done) }) {
			continue
		}
		g := &guardedGroup{s: s, client: b.Client, parts: parts, retries: retries}
		if err := g.guardFinish(); err != nil {
			b.Refuse(at, len(parts), err) // the other groups may be from other clients
		} else if g.watched != nil {
			g.watched.At = at
			b.Watch(*g.watched)
		}
	}
}

// watch lets the group pass unless its key gets a record at the position since, or later. In that case the leader
// submits a copy of the group. When no retries are left, the client gets an error that it can retry.
func (g *guardedGroup) watch(topic string, key []byte, since record.Position) {
	topic = record.BaseTopic(topic)
	var refusal error = &batcher.LookupError{Topic: topic}
	if g.retries > 0 {
		again := g.ownBatch(g.parts)
		refusal = g.substitute(func() ([]batcher.PartResult, record.Position, error) {
			res, err := g.s.commitOwn(again, topic, g.retries-1)
			return res.Parts, res.Position, err
		})
	}
	g.watched = &batcher.KeyWatch{Parts: len(g.parts), Topic: topic, Key: string(key), Since: since, Refusal: refusal}
}

// substitute returns the refusal that makes the batcher call run in the group's place, after the batch's commit.
func (g *guardedGroup) substitute(run func() ([]batcher.PartResult, record.Position, error)) error {
	return &batcher.Substitute{Parts: len(g.parts), Run: run}
}

// ownBatch returns a batch in which the leader appends parts for the group's client. It copies them, since the client's memory is
// reused after Submit.
func (g *guardedGroup) ownBatch(parts []record.Part) batcher.Batch {
	b := batcher.Batch{Client: g.client, Parts: slices.Clone(parts)}
	for i := range b.Parts {
		p := &b.Parts[i]
		p.Records = slices.Clone(p.Records)
		p.Offer = nil
		p.Joined = i > 0
		b.Count += p.Count
	}
	b.Parts[0].Done = new(*g.parts[0].Done)
	return b
}

// commitOwn submits a batch of one group in the place of a client's group, and waits for its commit. The client can be
// given its error as the result of that group.
func (s *Submitter) commitOwn(b batcher.Batch, topic string, retries int) (batcher.Result, error) {
	b.Timestamp = s.cfg.Stamp()
	p, err := s.submit(b, retries)
	return awaitOwn(p, err, topic)
}

// commitDone is commitOwn for a `done` token without its group.
func (s *Submitter) commitDone(done record.Mark, topic string) (batcher.Result, error) {
	p, err := s.SubmitProgress(batcher.Marks(done))
	return awaitOwn(p, err, topic)
}

// awaitOwn waits for p, unless err says that it was not queued.
func awaitOwn(p *batcher.PendingBatch, err error, topic string) (res batcher.Result, _ error) {
	if err == nil {
		res, err = p.Result()
	}
	_, isInvalid := errors.AsType[*record.InvalidError](err)
	switch {
	case err == nil && len(res.Parts) > 0:
		return res, res.Parts[0].Err
	case err == nil, isInvalid, errors.Is(err, apierr.OutcomeUnknown{}):
		return res, err
	}
	// Nothing was appended. If a part's result were an error like NOT_LEADER, the proxy would pass it on to the client.
	// After a LookupError, the proxy retries.
	return res, &batcher.LookupError{Topic: topic, Cause: err}
}
