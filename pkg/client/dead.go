package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// RedriveOptions are the options of [Queue.RedriveDead].
type RedriveOptions struct {
	// Limit is the most jobs to redrive. 0 means all that are dead when the call begins.
	Limit uint64
	// Progress, if set, gets the number of jobs redriven so far.
	Progress func(total uint64)
	// LeftOut, if set, gets each dead letter that the cluster has not taken back, since that would undo a later deletion or
	// write of its key.
	LeftOut func(LeftOutLetter)
	// InDoubt decides about a dead letter whose key may have been deleted. The cluster cannot tell that once retention has
	// deleted the job's record, if the topic has had deletions since.
	InDoubt DoubtPolicy
}

// DoubtPolicy says what a redrive does with a dead letter whose key may have been deleted.
type DoubtPolicy string

const (
	// StopInDoubt fails with INVALID. The letter stays next in turn for a later redrive.
	StopInDoubt DoubtPolicy = ""
	// SendInDoubt appends the letter, so its key exists again even if it was deleted.
	SendInDoubt DoubtPolicy = "send"
	// SkipInDoubt leaves the letter out.
	SkipInDoubt DoubtPolicy = "skip"
)

// LeftOutLetter is a dead letter that a redrive has passed without running its job. It stays in its topic.
type LeftOutLetter struct {
	Topic  string // like orders.dead, or orders:1.dead
	Offset uint64
	Why    string // like "its key was deleted"
}

// Redriven counts the jobs that [Queue.RedriveDead] has sent back.
type Redriven struct {
	InPlace  uint64 // these keep their offsets
	Appended uint64 // these are new records, which cursors and plain readers see
}

// Total returns the number of jobs sent back in either way.
func (r Redriven) Total() uint64 { return r.InPlace + r.Appended }

// RedriveDead sends the queue's dead jobs back to it, in the order in which they died. It returns their number, even if
// it fails. It retries after transient errors until ctx ends.
//
// A job that the queue lists as dead is redriven in place, as by [Queue.RunNow]. If the queue has forgotten a job, its
// dead letter is appended to the topic, as by [Queue.Redrive]. So are the others if the caller lacks the permission
// for RunNow.
//
// The cursor redrive.<queue> of the topic <topic>.dead keeps the progress, so the next call resumes an interrupted one.
// Jobs whose letters the cursor has passed stay dead. The partitions of a topic are redriven one after the other.
func (q *Queue) RedriveDead(ctx context.Context, opt RedriveOptions) (Redriven, error) {
	return q.redriveEach(ctx, opt, (*Queue).redriveDead)
}

func (q *Queue) redriveDead(ctx context.Context, opt RedriveOptions) (Redriven, error) {
	dead := q.client.Topic(q.topic + record.DeadSuffix)
	r := &redrive{queue: q, opt: opt, cursor: dead.Cursor(record.RedriveCursor(q.name))}
	_, err := retry(ctx, apierr.CanRetryIdempotent, q.describeOne)
	if err == nil {
		r.letters, err = retry(ctx, apierr.CanRetryIdempotent, q.describeLetters)
	}
	if err != nil {
		return Redriven{}, err
	}
	backoff := newBackoff()
	for {
		err := r.run(ctx)
		if err == nil || !errors.Is(err, errReplan) && !canReadCursorAgain(err) {
			return r.sent, err
		}
		if pauseAfter(ctx, err, backoff.Next()) != nil {
			return r.sent, err
		}
	}
}

const (
	// letterTimeout ends a stream that waits for letters which another call, or retention, has passed.
	letterTimeout = 3 * time.Second
	// maxShortLists is how often a redrive lists the dead jobs again. The pauses give the leader time to forget those
	// whose records retention has just deleted.
	maxShortLists = 6
)

var (
	errReplan     = errors.New("the redrive was interrupted")
	errEndOfRange = errors.New("end of range")
)

// redrive is the state of one call of RedriveDead.
type redrive struct {
	queue      *Queue
	opt        RedriveOptions
	cursor     *Cursor
	letters    *logv1.Topic // when the call began
	mustAppend bool         // RunNow was refused
	shortLists int          // how many lists have lacked jobs that the queue counts as dead
	sent       Redriven

	// Each run sets these anew:

	firstTracked uint64    // from this letter on, one without a dead job has been dealt with
	dead         []deadJob // those still to be sent, by letter
	batch        []uint64  // the offsets of the jobs for the next flush
	done         string    // the token that the next flush commits
}

type deadJob struct{ offset, letter uint64 }

// run redrives from the cursor on.
func (r *redrive) run(ctx context.Context) error {
	if err := r.plan(ctx); err != nil {
		return err
	}
	if r.letters.GetLowest() < r.letters.GetNext() {
		if err := r.readLetters(ctx); !errors.Is(err, errEndOfRange) {
			return err
		}
	}
	if err := r.addBelow(ctx, r.letters.GetNext()); err != nil {
		return err
	}
	return r.flush(ctx)
}

// plan finds the dead jobs. It reads firstTracked after them, so that it covers any job that the list has missed.
func (r *redrive) plan(ctx context.Context) error {
	r.firstTracked = math.MaxUint64
	r.dead = nil
	r.batch = nil
	r.done = ""
	info, err := retry(ctx, apierr.CanRetryIdempotent, r.queue.describeOne)
	if count := info.GetJobs().GetDead(); count > 0 {
		r.dead, err = r.queue.deadJobs(ctx)
		if isDenied(err) {
			return nil
		}
		if err == nil {
			info, err = retry(ctx, apierr.CanRetryIdempotent, r.queue.describeOne)
		}
		// The cursor would pass the letter of a job that the list lacks, and that job would stay dead.
		if err == nil && uint64(len(r.dead)) < min(count, info.GetJobs().GetDead()) && r.shortLists < maxShortLists {
			r.shortLists++
			return errReplan
		}
	}
	if err == nil && info.FirstTrackedLetter != nil {
		r.firstTracked = info.GetFirstTrackedLetter()
	}
	return err
}

// deadJobs returns the dead jobs, by letter.
func (q *Queue) deadJobs(ctx context.Context) ([]deadJob, error) {
	var dead []deadJob
	filter := JobFilter{State: logv1.JobState_JOB_STATE_DEAD}
	return retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) ([]deadJob, error) {
		for j, err := range q.Jobs(ctx, filter) {
			if err != nil {
				return nil, err
			}
			filter.From = j.GetOffset() + 1
			if j.DeadLetter != nil {
				dead = append(dead, deadJob{j.GetOffset(), j.GetDeadLetter()})
			}
		}
		slices.SortFunc(dead, func(a, b deadJob) int { return cmp.Compare(a.letter, b.letter) })
		return dead, nil
	})
}

// readLetters handles the letters after the cursor, and returns errEndOfRange after the last one.
func (r *redrive) readLetters(ctx context.Context) error {
	first, err := nextLetter(ctx, r.cursor, "")
	if err != nil {
		return err
	}
	start := first.GetRecord().GetOffset()
	end := r.letters.GetNext()
	if first.GetRecord() == nil {
		start = end
	}
	r.dead = slices.DeleteFunc(r.dead, func(j deadJob) bool { return r.letters.GetLowest() <= j.letter && j.letter < start })
	if start >= end {
		return errEndOfRange
	}
	streamCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(letterTimeout, cancel)
	defer idle.Stop()
	each := func(res *logv1.ConsumeResponse) (err error) {
		// Handling a letter may take long, and must not count as a silent stream.
		idle.Stop()
		defer idle.Reset(letterTimeout)
		if letter := res.GetRecord(); letter != nil && letter.GetOffset() < end {
			err = r.handle(ctx, res)
		}
		if err == nil && (offsetAfter(res) >= end || r.isAtLimit()) {
			return errEndOfRange
		}
		return err
	}
	if err := each(first); err != nil {
		return err
	}
	err = r.cursor.stream(streamCtx, first.GetDone(), FollowOptions{}, each)
	if streamCtx.Err() != nil {
		if err := r.flush(ctx); err != nil {
			return err
		}
		return errReplan
	}
	return err
}

func (r *redrive) handle(ctx context.Context, res *logv1.ConsumeResponse) error {
	letter := res.GetRecord().GetOffset()
	if err := r.addBelow(ctx, letter); err != nil || r.isAtLimit() { // retention has deleted their letters
		return err
	}
	isDead := len(r.dead) > 0 && r.dead[0].letter == letter
	runsInPlace := isDead && !r.mustAppend
	// The queue tracks this letter's job and does not list it as dead. Appending it would run a redriven or cancelled job.
	isDealtWith := !isDead && letter >= r.firstTracked
	if !r.queue.hasGivenUp(res.GetRecord()) || runsInPlace || isDealtWith {
		r.done = res.GetDone()
		return r.addBelow(ctx, letter+1)
	}
	if err := r.flush(ctx); err != nil { // the append moves the cursor past the batch
		return err
	}
	ok, err := r.queue.appendAgain(ctx, res, r.opt)
	if err != nil {
		return err
	}
	if !ok {
		r.done = res.GetDone() // the refused append has not moved the cursor
		return nil
	}
	r.count(&r.sent.Appended, 1)
	return nil
}

func isDenied(err error) bool {
	info, _ := apierr.From(err)
	return errors.As(info.Err(), new(apierr.PermissionDenied))
}

// addBelow moves the jobs whose letters lie below an offset to the batch.
func (r *redrive) addBelow(ctx context.Context, letter uint64) error {
	for len(r.dead) > 0 && r.dead[0].letter < letter && !r.isAtLimit() {
		if !r.mustAppend {
			r.batch = append(r.batch, r.dead[0].offset)
		}
		r.dead = r.dead[1:]
		if len(r.batch) == maxJobsPerCall {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush redrives the batch in place, and then commits the cursor. An interrupt does not separate the two, since the
// next call would append those of the letters that lie below firstTracked.
func (r *redrive) flush(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := withGrace(ctx, finalCallTimeout)
	defer cancel()
	err := r.runBatch(ctx)
	// The cursor moves only after the jobs are redriven, or a failure would leave them dead behind it.
	if err == nil && r.done != "" {
		err = r.cursor.Commit(ctx, r.done)
	}
	r.batch, r.done = nil, ""
	return err
}

func (r *redrive) runBatch(ctx context.Context) error {
	calls := 0
	size := uint64(len(r.batch))
	n, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (uint64, error) {
		calls++
		return r.queue.RunNow(ctx, r.batch...)
	})
	if isDenied(err) {
		r.mustAppend = true
		return errReplan
	}
	r.count(&r.sent.InPlace, n)
	if err != nil || n == size {
		return err
	}
	info, err := retry(ctx, apierr.CanRetryIdempotent, r.queue.describeOne)
	if err != nil || info.GetFirstTrackedLetter() != r.firstTracked { // the queue may have forgotten the others meanwhile
		return cmp.Or(err, errReplan)
	}
	if calls > 1 { // a response was lost
		r.count(&r.sent.InPlace, size-n)
	}
	return nil
}

func (r *redrive) count(counter *uint64, n uint64) {
	*counter += n
	if n > 0 && r.opt.Progress != nil {
		r.opt.Progress(r.sent.Total())
	}
}

func (r *redrive) isAtLimit() bool {
	return r.opt.Limit > 0 && r.sent.Total()+uint64(len(r.batch)) >= r.opt.Limit
}
