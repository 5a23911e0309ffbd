package erase

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/aclrule"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxNamedRanges is how many ranges an error lists.
const maxNamedRanges = 100

// letters is what a plan knows of the selected topic's dead letters.
type letters struct {
	known    *logv1.DeadLetters // nil: the leader has refused
	refusal  error
	hidden   []string // the topics with letters on which the caller has no permission
	advice   string   // about the last of the hidden topics
	origin   letterOrigin
	doubtful Offsets // the letters of unknown origin that name a selected offset
}

// letterOrigin tells the selected topic's letters from those of an earlier topic with the same name.
type letterOrigin struct {
	// The letters from firstOwn on are its own. Those in [lowest, firstOwn) belong to none of its records from completeFrom on.
	lowest, firstOwn, completeFrom uint64
}

func (o letterOrigin) isOwn(letter *logv1.Record) bool { return letter.GetOffset() >= o.firstOwn }

// isForeign is for a letter that is not known to be the topic's own.
func (o letterOrigin) isForeign(letter *logv1.Record) bool {
	return letter.GetOffset() >= o.lowest && isLetterOf(letter, Offsets{{o.completeFrom, math.MaxUint64}})
}

// askForLetters learns from the leader which topics have letters.
func (p *partitionPlan) askForLetters(ctx context.Context) error {
	resp, err := call(ctx, p.cluster, p.cluster.topics().GetErasure, &logv1.GetErasureRequest{Topic: p.selection.Topic})
	info, _ := apierr.From(err)
	switch {
	case err == nil:
		p.letters.known = resp.GetDeadLetters()
	case info.Code == (apierr.PermissionDenied{}).GRPCStatus().Code(): // a search alone needs no permission to erase
		p.letters.refusal = err
	default:
		return err
	}
	return nil
}

// refreshLetters is refresh for <topic>.dead, <topic>.dead.dead and so on.
func (p *partitionPlan) refreshLetters(ctx context.Context) error {
	if err := p.askForLetters(ctx); err != nil {
		return err
	}
	p.letters.hidden = nil
	var withLetters []string
	for _, name := range p.letters.known.GetTopics() {
		withLetters = append(withLetters, rowOf(name))
	}
	for level := 1; ; level++ {
		name := p.selection.Topic + strings.Repeat(record.DeadSuffix, level)
		row := rowOf(name)
		if len(row) > record.MaxStoredName {
			return nil
		}
		if len(name) > record.MaxStoredName {
			name = row // only partition 0 has the space for so long a name
		}
		info, err := p.cluster.describe(ctx, name)
		if err != nil {
			return err
		}
		if info == nil {
			// A topic without permission looks like a missing one, and its copies would stay without a word.
			if slices.Contains(withLetters, row) {
				p.letters.hidden = append(p.letters.hidden, name)
				p.letters.advice = p.askForRule(ctx, name)
			}
			hasDeeper := slices.ContainsFunc(withLetters, func(other string) bool { return len(other) > len(row) })
			if err := p.checkNoQueues(ctx, p.topics[level-1]); err != nil || !hasDeeper {
				return err
			}
		}
		if err := p.noteTopic(level, name, info); err != nil {
			return err
		}
	}
}

// checkNoQueues fails if t must have dead letters that the caller cannot see. A mirror's target may lack them.
func (p *partitionPlan) checkNoQueues(ctx context.Context, t *topic) error {
	if t.info == nil || p.selection.Ends != nil {
		return nil
	}
	queues, err := p.cluster.queues(ctx, t.name)
	if len(queues) > 0 {
		dead := t.name + record.DeadSuffix
		return apierr.PermissionDenied{Why: fmt.Sprintf("topic %s has queues, so erasing also needs the permissions manage and consume.read on %s", t.name, record.BaseTopic(dead)) + p.askForRule(ctx, dead)}
	}
	return err
}

// askForRule returns the leader's refusal to erase in a topic, as the end of a message. Only the leader knows the caller's principal.
func (p *partitionPlan) askForRule(ctx context.Context, topic string) string {
	_, err := call(ctx, p.cluster, p.cluster.topics().GetErasure, &logv1.GetErasureRequest{Topic: topic})
	if info, _ := apierr.From(err); errors.As(info.Err(), new(apierr.PermissionDenied)) {
		return "; " + aclrule.Narrow(info.Message, topic)
	}
	return ""
}

// deadTopic returns <topic>.dead, or nil.
func (p *partitionPlan) deadTopic() *logv1.Topic {
	if len(p.topics) < 2 {
		return nil
	}
	return p.topics[1].info
}

// findOrigin returns a result that holds for later letters too.
func (p *partitionPlan) findOrigin() letterOrigin {
	dead := p.deadTopic()
	switch known := p.letters.known; {
	case p.source.origin != nil:
		return *p.source.origin
	case known != nil:
		return letterOrigin{dead.GetLowest(), known.GetFirstOwnLetter(), known.GetCompleteFrom()}
	case dead.GetId() > p.topics[0].info.GetId(): // it was created after the topic
		return letterOrigin{}
	}
	// Any existing letter may be from an earlier topic of this name, so none is erased for its offset alone.
	return letterOrigin{firstOwn: dead.GetNext(), completeFrom: math.MaxUint64}
}

// hasLetters reports whether any copy can exist.
func (p *partitionPlan) hasLetters() bool {
	return p.deadTopic().GetNext() > 0 || p.letters.known.GetHadRecords()
}

func (p *partitionPlan) checkHidden() error {
	if p.letters.refusal != nil && p.deadTopic() == nil {
		return fmt.Errorf("cannot tell whether topic %s has copies: %w", p.selection.Topic+record.DeadSuffix, p.letters.refusal)
	}
	if len(p.letters.hidden) == 0 {
		return nil
	}
	return apierr.PermissionDenied{Why: fmt.Sprintf("the dead letters in topic %s were not searched, and may be copies of the records; "+
		"repeat the erasure with the permissions manage and consume.read there too", strings.Join(p.letters.hidden, " and ")) + p.letters.advice}
}

func (p *partitionPlan) checkDoubtful() error {
	offsets := Join(slices.Clone(p.letters.doubtful))
	if len(offsets) == 0 {
		return nil
	}
	return fmt.Errorf("topic %s keeps dead letters that name the offsets, but may stem from an earlier topic %s (%d in all); "+
		"read them, and if they are copies, run: logd erase -topic %[1]s -offset %[4]s",
		p.topics[1].name, p.selection.Topic, offsets.Count(), offsets[:min(len(offsets), maxNamedRanges)])
}
