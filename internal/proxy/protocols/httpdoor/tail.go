package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// A tail that waits for its topic or for a node asks again after a pause, which doubles.
const (
	minPause = 50 * time.Millisecond
	maxPause = time.Second
)

// idInterval is how many records a filter may drop before the tail sends an id. It bounds what a client that reconnects
// makes the proxy read again.
const idInterval = 1000

// earliestID is the event id that resumes at the earliest record of whichever topic has the name.
const earliestID = "-1"

// eventID returns the event id that resumes at the given offset: <the offset before it>@<topic's id>.<cluster>.
// It ends with ~<clean offset> while that lies ahead. Any other clean offset has the same effect as 0.
func (t *liveTail) eventID(next uint64) string {
	id := fmt.Sprintf("%d@%d.%s", int64(next)-1, t.sel.TopicID, t.cluster)
	if clean := valueOr(t.sel.Clean, 0); clean > next {
		id += "~" + strconv.FormatUint(clean, 10)
	}
	return id
}

// resume makes the tail begin after the event with that id. It also accepts a bare offset as an id.
func (t *liveTail) resume(id string) error {
	sel := &t.sel
	t.fromEventID = true
	if id == earliestID {
		t.restart()
		return nil
	}
	text, clean, _ := strings.Cut(id, "~")
	text, t.cluster, _ = strings.Cut(text, ".")
	offset, topic, hasTopic := strings.Cut(text, "@")
	if topicID, err := strconv.ParseUint(topic, 10, 64); err == nil && scan.IsBookmark(offset) {
		sel.TopicID = topicID
		t.coverAllPartitions(offset)
		return nil
	}
	last, err := strconv.ParseInt(offset, 10, 64)
	if err == nil && hasTopic {
		sel.TopicID, err = strconv.ParseUint(topic, 10, 64)
	}
	if err == nil && hasTopic && last >= 0 {
		sel.Clean = new(uint64)
		*sel.Clean, err = strconv.ParseUint(cmp.Or(clean, "0"), 10, 64)
	}
	if err != nil || last < -1 || last == math.MaxInt64 {
		return apierr.Invalid{Field: "Last-Event-ID", Why: fmt.Sprintf("%.40q is neither the id of an event nor an offset", id)}
	}
	sel.From = syntax.Start{Offset: uint64(last + 1), Exact: true}
	return nil
}

// restart makes the tail begin at the earliest record, for a client that has read nothing.
func (t *liveTail) restart() {
	t.sel.From = syntax.Start{}
	t.sel.Clean = nil
	t.whole = nil
}

// isTail returns whether the client asks for server-sent events. A client generated from the OpenAPI description
// accepts both events and JSON lines, and expects the lines.
func (x *exchange) isTail() bool {
	return x.r.Method == http.MethodGet && x.isAccepted(eventsType) && !x.isAccepted(linesType)
}

// liveTail is the state of a live tail.
type liveTail struct {
	x           *exchange
	source      topicSource
	out         *eventWriter
	sel         selection   // the records that remain to be sent
	whole       *scan.Whole // nil: the tail reads one partition. Otherwise it has the progress, in place of sel
	cluster     string      // the cluster that the offsets of sel belong to; "": any
	matcher     *scan.Matcher
	began       time.Time
	pinned      bool // the query names a topic's id, so the tail ends with that topic
	fromEventID bool // sel comes from an event's id, not from the query
}

// tail responds with the selected records as events, for as long as the client listens.
func (recordHandler) tail(ctx context.Context, x *exchange) error {
	sel, bookmark, err := x.listSelection("latest", math.MaxUint64)
	if err != nil {
		return err
	}
	if sel.Until != nil || sel.Newest {
		return apierr.Invalid{Why: "until and order=newest apply only to lists: omit them, or omit Accept: " + eventsType}
	}
	if x.params.Has("page") {
		return apierr.Invalid{Field: "page", Why: "applies only to lists: omit Accept: " + eventsType}
	}
	t := &liveTail{x: x, source: topicSource{x}, sel: sel, matcher: sel.Filter.Matcher(), began: time.Now(), pinned: sel.TopicID != 0}
	if id := x.r.Header.Get("Last-Event-ID"); id != "" {
		if err := t.resume(id); err != nil {
			return err
		}
	} else if bookmark != "" {
		t.coverAllPartitions(strings.TrimSuffix(bookmark, midRange))
	}
	ctx, cancel := x.api.endless(ctx)
	defer cancel(nil)
	t.out = startEvents(x.w, sel.form)
	err = t.run(ctx)
	// The keepalive stops first, or it could send status 200 after the check below.
	t.out.stop()
	if err != nil && t.out.isOpen() {
		_ = t.out.send(eventFailure, "", problemOf(err)) // fails only when the client has gone
		return nil
	}
	return err
}

// run delivers the selection and retries after errors. It returns an error that a retry cannot fix.
func (t *liveTail) run(ctx context.Context) error {
	backoff := wait.Backoff{Min: minPause, Max: maxPause}
	for {
		err := t.deliver(ctx)
		switch {
		case err == nil, errors.Is(err, scan.ErrStop):
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		if err := t.prepareRetry(err); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}

// deliver sends the records of one stream, and changes to a stream of all partitions if the topic has several.
func (t *liveTail) deliver(ctx context.Context) error {
	if t.whole == nil {
		err := t.deliverOne(ctx)
		if _, isPartitioned := scan.AsPartitioned(err); !isPartitioned {
			return err
		}
		t.coverAllPartitions("") // the node refuses an offset that cannot be from before the growth
	}
	return t.deliverWhole(ctx)
}

// checkCluster notes which cluster the proxy serves, and fails if the last event is from another.
func (t *liveTail) checkCluster() error {
	former := t.cluster
	t.cluster = cmp.Or(t.x.backend.servedCluster(), former)
	// A restored cluster keeps the ids of topics, and may have other records at their offsets.
	if former != "" && former != t.cluster {
		return apierr.TopicNotFound{Topic: t.x.topic, Why: "the last event is from another cluster"}
	}
	return nil
}

// deliverOne sends the records of one stream of one partition.
func (t *liveTail) deliverOne(ctx context.Context) error {
	s, err := t.source.locate(ctx, t.sel.Query)
	if changed := t.checkCluster(); changed != nil {
		return changed
	}
	if err == nil && t.sel.From == (syntax.Start{FromEnd: true}) && t.out.isOpen() {
		// The client was already listening before any node reported the topic's next offset. It expects the records
		// appended since it connected.
		t.sel.From = syntax.Start{Time: t.began}
		s, err = t.source.locate(ctx, t.sel.Query)
	}
	if err != nil {
		return err
	}
	// A browser that connects again before its first record must not begin at a later "latest".
	t.sel.From = syntax.Start{Offset: s.First, Exact: true}
	t.sel.TopicID = s.TopicID
	t.fromEventID = true
	if err := t.out.send("", t.eventID(s.First), nil); err != nil {
		return err
	}
	return t.sendRecords(ctx)
}

// sendRecords sends the records from the tail's current offset on. If the principal's rate limit refuses the stream, it
// retries only that call and does not locate the start again. If many tails each needed two successful calls in a row,
// their first calls would use up the entire rate.
func (t *liveTail) sendRecords(ctx context.Context) error {
	for {
		req := &logv1.TopicConsumeRequest{Topic: t.x.topic, TopicId: t.sel.TopicID, Offset: t.sel.From.Offset, CleanOffset: t.sel.Clean, WithTimes: true}
		// Otherwise a stream from offset 0 would go on to other partitions after a growth, and their offsets would enter the ids.
		req.WithHoles = true
		err := t.source.follow(ctx, req, t.out.flush, func(response, ownFields []byte) error {
			// Without one it is 0, since the topic may get keys later.
			t.sel.Clean = cmp.Or(scan.Span{Clean: t.sel.Clean}.After(ownFields).Clean, new(uint64))
			if !scan.HasRecord(response) {
				return nil
			}
			return t.sendRecord(ctx, response)
		})
		info, _ := apierr.From(err)
		if info.Reason != apierr.ReasonOverloaded || info.Metadata[apierr.KeyLimit] == "" {
			return err
		}
		if err := t.out.reportWaiting(string(info.Reason)); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, minPause+rand.N(maxPause)); err != nil {
			return err
		}
	}
}

// sendRecord sends the next record if it matches the filter. It returns scan.ErrStop after the last one.
func (t *liveTail) sendRecord(ctx context.Context, response []byte) error {
	if !t.matcher.Match(response) {
		before := t.sel.From.Offset
		rest := scan.Span{Next: math.MaxUint64}.After(response)
		t.sel.From.Offset = rest.First
		if before/idInterval == rest.First/idInterval {
			return ctx.Err() // no write would notice that the client has gone
		}
		return t.out.add("", t.eventID(t.sel.From.Offset), nil)
	}
	err := t.x.memory.withRecord(ctx, response, func(r *logv1.Record) error {
		// A retry resumes here, and would otherwise send the record again.
		t.sel.From.Offset = r.GetOffset() + 1
		t.sel.n--
		return t.out.add("", t.eventID(t.sel.From.Offset), r)
	})
	if err == nil && t.sel.n == 0 {
		return scan.ErrStop
	}
	return err
}

// prepareRetry sets where the tail resumes after err, and tells the client. It returns an error if
// the tail cannot resume.
func (t *liveTail) prepareRetry(err error) error {
	p := problemOf(err)
	info, _ := apierr.From(err)
	outside, isOutside := errors.AsType[apierr.OutOfRange](info.Err())
	switch reason := apierr.Reason(p.Reason); {
	case isOutside && outside.Offset < outside.Lowest && t.fromEventID:
		// Retention has overtaken the tail. After a refusal, a browser would never connect again.
		t.restart()
		return t.out.send(eventReset, "", p)
	case reason == apierr.ReasonTombstonesMissed:
		// A client that continued would keep keys that are deleted.
		t.restart()
		return t.out.send(eventReset, earliestID, p)
	case reason == apierr.ReasonTopicNotFound && !t.pinned:
		hasBookmark := t.whole != nil && t.whole.Bookmark != ""
		t.whole = nil // the next topic with this name may have one partition
		// The old offset would skip the first records of the next topic with this name.
		if t.sel.TopicID != 0 || hasBookmark {
			t.restart()
			t.sel.TopicID = 0
			return t.out.send(eventReset, earliestID, p)
		}
		if t.sel.From.FromEnd { // every record of the topic will be new
			t.sel.From = syntax.Start{}
			if err := t.out.send("", earliestID, nil); err != nil {
				return err
			}
		}
	case reason == apierr.ReasonOverloaded && p.Metadata[apierr.KeyLimit] == "" && p.Metadata[apierr.KeyBucket] == "":
		return err // an overloaded proxy ends its tails; a principal's rate limit or the bucket only delays them
	case !p.isTransient():
		return err
	}
	return t.out.reportWaiting(p.Reason)
}
