package main

import (
	"context"
	"fmt"
	"io"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

const (
	sevenYears = (7*365 + 2) * 24 * time.Hour // seven calendar years have up to two leap days
	clicksSize = uint64(1 << 20)              // tiny, so that a short run reaches it
)

type shop struct {
	client *client.Client
	// The key in the trail is a customer number, not a name, because a tombstone keeps its key for a while after an erasure.
	trail  *client.Topic
	clicks *client.Topic // anonymous
}

func newShop(c *client.Client) *shop {
	return &shop{c, c.Topic("audit").WithTimes(), c.Topic("clicks")}
}

func (s *shop) setUp(ctx context.Context) error {
	_, err := s.trail.Ensure(ctx, client.TopicSettings{AppendOnly: new(true), Keys: new(client.KeysHistory), RetainAge: new(sevenYears)})
	if err == nil {
		_, err = s.clicks.Ensure(ctx, client.TopicSettings{RetainSize: new(clicksSize)})
	}
	return err
}

func (s *shop) record(ctx context.Context, person, action string) error {
	_, err := s.trail.Key(person).Append(ctx, "", &logv1.Record{Value: []byte(action)})
	return err
}

// traffic stands in for the shop's other customers.
func (s *shop) traffic(ctx context.Context, n int) error {
	const clicksPerVisit = 100
	for visit := 0; n > 0; visit, n = visit+1, n-clicksPerVisit {
		var clicks []*logv1.Record
		for page := range min(n, clicksPerVisit) {
			clicks = append(clicks, &logv1.Record{Value: fmt.Appendf(nil, `{"path":"/products/%d","referrer":"/search?q=tea"}`, page)})
		}
		login := &logv1.Record{Key: fmt.Appendf(nil, "visitor-%d", visit), Value: []byte("logged in")}
		if _, err := s.client.ProduceBatch(ctx, "", s.clicks.Part(clicks...), s.trail.Part(login)); err != nil {
			return err
		}
	}
	return nil
}

// find prints a person's actions. The read is linearizable, so it includes what other programs have just recorded.
func (s *shop) find(ctx context.Context, person string, out io.Writer) error {
	for r, err := range s.trail.Key(person).Linearizable().History(ctx) {
		if err != nil {
			return err
		}
		if !client.IsErased(r) {
			// A writer chooses the record's Timestamp, but not its AppendTime.
			fmt.Fprintf(out, "%d %s %q by %q\n", r.Offset, time.Unix(0, r.AppendTime).UTC().Format(time.RFC3339), r.Value, writerOf(r))
		}
	}
	return nil
}

func writerOf(r *logv1.Record) []byte {
	for _, h := range r.Headers {
		if h.Key == "logd-writer" {
			return h.Value
		}
	}
	return nil
}

// erase removes a person's actions, and returns their number once no node has them in a file.
func (s *shop) erase(ctx context.Context, person string) (uint64, error) {
	erasure, err := s.trail.EraseKey(ctx, []byte(person))
	if err != nil {
		return 0, err
	}
	return erasure.Records, s.client.WaitErased(ctx, erasure.ID)
}

// digest stores the hashes of the new actions, and prints the head for the auditor.
func (s *shop) digest(ctx context.Context, dir string, out io.Writer) error {
	added, err := audit.Digest(ctx, s.trail, dir, audit.DigestOptions{})
	if err != nil {
		return err
	}
	fmt.Fprintln(out, added.Head)
	return nil
}

// verify checks the trail against all the auditor's heads, and the offsets of the approved erasures.
func (s *shop) verify(ctx context.Context, dir string, known audit.VerifyOptions, out io.Writer) error {
	report, err := audit.VerifyTopic(ctx, s.trail, dir, known)
	if err != nil {
		return err // after a mismatch, it names the offsets
	}
	fmt.Fprintf(out, "%d intact, %d erased, %d expired\n", report.Matched, report.Erased.Count, report.Expired.Count)
	return nil
}
