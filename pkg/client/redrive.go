package client

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Redrive appends the queue's dead letters to its topic again, oldest first. It returns how many it has sent, even if
// it fails. It sends at most limit letters. A limit of 0 means all that exist when Redrive begins. The other queues of
// the topic skip these records; cursors and plain readers see them. Redrive also sends the letters of a deleted queue
// or topic of the same name, until <topic>.dead is deleted.
//
// The cursor redrive.<queue> of the topic <topic>.dead keeps the progress, so each letter goes back exactly
// once, even if calls are interrupted or overlap. Redrive retries after transient errors until ctx ends.
//
// In a topic with keys, the cluster appends no letter whose key was deleted or written since. It redrives such a job in place if
// the queue still lists it, and otherwise leaves the letter out. [RedriveOptions.LeftOut] reports those. If the cluster cannot
// tell whether a key was deleted, Redrive fails at that letter; [RedriveOptions.InDoubt] gets past it.
// It also fails if a letter to append exceeds the limit of a record, as that of a Kafka client can. The error names the offset.
//
// Prefer [Queue.RedriveDead], which appends nothing for a job that the queue still lists.
func (q *Queue) Redrive(ctx context.Context, limit uint64) (sent uint64, _ error) {
	return q.RedriveWithProgress(ctx, limit, func(uint64) {})
}

// RedriveWithProgress is Redrive, but calls progress after each dead letter with the number sent so far.
func (q *Queue) RedriveWithProgress(ctx context.Context, limit uint64, progress func(sent uint64)) (sent uint64, _ error) {
	total, err := q.redriveEach(ctx, RedriveOptions{Limit: limit, Progress: progress}, func(q *Queue, ctx context.Context, opt RedriveOptions) (Redriven, error) {
		n, err := q.appendLetters(ctx, opt.Limit, opt.Progress)
		return Redriven{Appended: n}, err
	})
	return total.Appended, err
}

func (q *Queue) appendLetters(ctx context.Context, limit uint64, progress func(sent uint64)) (sent uint64, _ error) {
	if _, err := retry(ctx, apierr.CanRetryIdempotent, q.describeOne); err != nil {
		return 0, err
	}
	dead := q.client.Topic(q.topic + record.DeadSuffix)
	letters, err := retry(ctx, apierr.CanRetryIdempotent, q.describeLetters)
	if err != nil || letters.GetLowest() == letters.GetNext() {
		return 0, err
	}
	cursor := dead.Cursor(record.RedriveCursor(q.name))
	done := ""
	for limit == 0 || sent < limit {
		res, err := nextLetter(ctx, cursor, done)
		if err != nil {
			return sent, err
		}
		letter := res.GetRecord()
		// Jobs that die again add letters, so a redrive without this end could go on forever.
		if letter == nil || letter.GetOffset() >= letters.GetNext() {
			break
		}
		done = res.GetDone()
		if !q.hasGivenUp(letter) {
			continue
		}
		ok, err := q.appendAgain(ctx, res, RedriveOptions{})
		if err != nil {
			return sent, err
		}
		if ok {
			sent++
			progress(sent)
		}
	}
	return sent, nil
}

// appendAgain appends a dead letter to the queue's topic, and commits the redrive cursor in the same batch. It returns
// false if another call has passed the letter, or if it is settled, erased or left out.
func (q *Queue) appendAgain(ctx context.Context, res *logv1.ConsumeResponse, opt RedriveOptions) (bool, error) {
	letter := res.GetRecord()
	rec := q.originalRecord(letter)
	err := q.appendOriginal(ctx, res.GetDone(), rec)
	if isInDoubt(err) && opt.InDoubt == SendInDoubt {
		rec.Headers = append(rec.Headers, &logv1.Header{Key: record.HeaderDeadInDoubt, Value: []byte("true")})
		err = q.appendOriginal(ctx, res.GetDone(), rec)
	}
	info, _ := apierr.From(err)
	var why string // the letter is left out
	switch {
	case err == nil:
		return true, nil
	case info.Reason == apierr.ReasonAlreadyDone:
		why = info.Metadata[apierr.KeyWhy]
	case isInDoubt(err) && opt.InDoubt == SkipInDoubt:
		why = "its key may have been deleted"
	default:
		return false, fmt.Errorf("cursor %s of topic %s stopped at offset %d (rewinding it to %d leaves this letter out): %w",
			record.RedriveCursor(q.name), q.topic+record.DeadSuffix, letter.GetOffset(), letter.GetOffset()+1, err)
	}
	if why != "" && opt.LeftOut != nil {
		opt.LeftOut(LeftOutLetter{Topic: q.topic + record.DeadSuffix, Offset: letter.GetOffset(), Why: why})
	}
	return false, nil
}

// appendOriginal appends the record of a dead letter with the token of the redrive cursor. A record that is too large fails
// only if the cluster would have appended it.
func (q *Queue) appendOriginal(ctx context.Context, done string, rec *logv1.Record) error {
	err := checkNotLarge(rec)
	if err == nil {
		_, err = q.client.ProduceDone(ctx, "", done, q.client.Topic(q.topic).Part(rec))
	}
	if info, _ := apierr.From(err); info.Metadata[apierr.KeyTooLarge] == "" {
		return err
	}
	if verdict := q.offerWithoutValue(ctx, done, rec); apierr.ReasonOf(verdict) != apierr.ReasonConflict {
		return verdict
	}
	return err
}

// checkNotLarge refuses a large record, since gRPC would refuse its message without a word about the cause.
func checkNotLarge(rec *logv1.Record) error {
	if size := proto.Size(rec); record.IsLarge(size) {
		return apierr.Invalid{Field: "record", IsTooLarge: true, Why: fmt.Sprintf("the record has %d bytes, the limit is %d for all but Kafka's "+
			"clients; redrive such a job in place while the queue lists it as dead, or send it again with a Kafka client", size, record.MaxBytes)}
	}
	return nil
}

// offerWithoutValue gets the cluster's verdict on a dead letter, and appends nothing. Only the cluster knows whether the
// letter is settled or its key has changed, and it tells that only in response to an append. So this append expects an offset
// that no topic reaches. The cluster checks that last, so CONFLICT means that it would have appended the letter.
func (q *Queue) offerWithoutValue(ctx context.Context, done string, rec *logv1.Record) error {
	part := q.client.Topic(q.topic).Part(&logv1.Record{Key: rec.GetKey(), Headers: rec.GetHeaders()})
	part.ExpectedOffset = new(uint64(math.MaxInt64))
	_, err := q.client.ProduceDone(ctx, "", done, part)
	return err
}

// isInDoubt reports whether the leader has refused a dead letter because its key may have been deleted.
func isInDoubt(err error) bool {
	info, _ := apierr.From(err)
	return info.Reason == apierr.ReasonInvalid && info.Metadata[apierr.KeyField] == record.HeaderDeadInDoubt
}

// hasGivenUp reports whether the dead letter is from q. All queues of a topic share one dead-letter topic.
func (q *Queue) hasGivenUp(letter *logv1.Record) bool {
	return slices.ContainsFunc(letter.GetHeaders(), func(h *logv1.Header) bool {
		return h.GetKey() == record.HeaderDeadQueue && string(h.GetValue()) == q.name
	})
}

// originalRecord returns the original record of a dead letter, addressed to q.
func (q *Queue) originalRecord(letter *logv1.Record) *logv1.Record {
	headers := slices.DeleteFunc(slices.Clone(letter.GetHeaders()), func(h *logv1.Header) bool {
		return strings.HasPrefix(h.GetKey(), record.HeaderDeadPrefix)
	})
	headers = append(headers, &logv1.Header{Key: record.HeaderOnlyQueue, Value: []byte(record.BaseTopic(q.topic) + "/" + q.name)})
	return &logv1.Record{
		Value: letter.GetValue(), NullValue: letter.GetNullValue(), Key: letter.GetKey(), EmptyKey: letter.GetEmptyKey(),
		Timestamp: letter.GetTimestamp(), Headers: headers,
	}
}
