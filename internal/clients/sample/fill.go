// Package sample gives a cluster the invented data of a small web shop, for logd dev -sample and for tests.
package sample

import (
	"context"
	"fmt"
	"slices"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

const (
	day = 24 * time.Hour
	// marker is the topic that Fill writes last. It tells the sample from a user's topics of the same names.
	marker = "sample"
)

type topic struct {
	name     string
	settings client.TopicSettings // they must limit the size if Run appends
	invent   func(*shop, uint64) *logv1.Record
	records  int           // how many Fill appends
	span     time.Duration // how far their times go back
	rate     float64       // how many Run appends in a second, on average
}

var topics = []topic{
	{"orders", client.TopicSettings{Keys: new(client.KeysHistory), RetainSize: new(uint64(64 << 20))}, (*shop).order, 4000, 5 * day, 2},
	{"prices", client.TopicSettings{Keys: new(client.KeysNewest)}, (*shop).price, 40, 5 * day, 0.05},
	{"emails", client.TopicSettings{RetainAge: new(30 * day), RetainSize: new(uint64(32 << 20))}, (*shop).email, 160, time.Hour, 1.3},
	{"webhooks", client.TopicSettings{RetainAge: new(14 * day)}, (*shop).webhook, 45, time.Hour, 0},
	{"audit", client.TopicSettings{RetainAge: new(7 * 365 * day)}, (*shop).audit, 300, 90 * day, 0},
	{"app.logs", client.TopicSettings{RetainSize: new(uint64(16 << 20))}, (*shop).logLine, 2000, time.Hour, 4},
	{"thumbnails", client.TopicSettings{}, (*shop).thumbnail, 24, 2 * day, 0},
	{"reports", client.TopicSettings{}, (*shop).report, 1, 6 * time.Hour, 0},
	{name: "returns"},
}

// Fill creates the shop's topics, cursors and queues. Apart from their times, the records are always the same.
// It changes nothing in a cluster that it has filled before, and refuses any other that has one of the topics.
func Fill(ctx context.Context, c *client.Client) error {
	existing, err := listTopics(ctx, c)
	if err != nil || existing[marker] != nil {
		return err
	}
	for _, t := range topics {
		if existing[t.name] != nil {
			return fmt.Errorf("the topic %q exists already, and may have your own records: use an empty data directory", t.name)
		}
	}
	s := newShop(1)
	for _, t := range topics {
		if err := t.fill(ctx, c, s); err != nil {
			return fmt.Errorf("topic %s: %w", t.name, err)
		}
	}
	if _, err := c.Topic("prices").Key("advent-calendar").Append(ctx, "", jsonf("", `{"sku":"advent-calendar","cents":2490,"currency":"EUR"}`)); err != nil {
		return err
	}
	if _, err := c.Topic("prices").Key("advent-calendar").Delete(ctx, ""); err != nil {
		return err
	}
	for name, offset := range map[string]uint64{"billing": 3997, "analytics": 3850} {
		if _, err := c.Topic("orders").Cursor(name).Rewind(ctx, offset); err != nil {
			return err
		}
	}
	if _, err := c.Topic("thumbnails").Queue("resize").Ensure(ctx, &logv1.QueueSettings{Paused: new(true)}); err != nil {
		return err
	}
	if err := failEmails(ctx, c.Topic("emails"), s); err != nil {
		return err
	}
	if err := blockWebhooks(ctx, c.Topic("webhooks").Queue("deliver")); err != nil {
		return err
	}
	_, err = c.ProduceBatch(ctx, "", c.Topic(marker).Part(&logv1.Record{Value: []byte("All data of this shop is invented. Keep this topic: logd dev -sample recognizes its data by it.")}))
	return err
}

func listTopics(ctx context.Context, c *client.Client) (map[string]*logv1.Topic, error) {
	all, err := c.Topics(ctx, "")
	byName := map[string]*logv1.Topic{}
	for _, t := range all {
		byName[t.GetName()] = t
	}
	return byName, err
}

func (t topic) fill(ctx context.Context, c *client.Client, s *shop) error {
	if _, err := c.Topic(t.name).Ensure(ctx, t.settings); err != nil {
		return err
	}
	records := make([]*logv1.Record, t.records)
	start := time.Now().Add(-t.span)
	for i := range records {
		s.now = start.Add(time.Duration(float64(t.span) * (float64(i) + s.Float64()) / float64(t.records)))
		records[i] = t.invent(s, uint64(i))
		records[i].Timestamp = s.now.UnixNano()
	}
	for batch := range slices.Chunk(records, 500) {
		if _, err := c.ProduceBatch(ctx, "", c.Topic(t.name).Part(batch...)); err != nil {
			return err
		}
	}
	return nil
}

// failEmails leaves 12 dead, 5 delayed, 6 scheduled and some leased jobs. The others are ready.
func failEmails(ctx context.Context, emails *client.Topic, s *shop) error {
	q := emails.Queue("send")
	if _, err := q.EnsureAt(ctx, 120, &logv1.QueueSettings{LeaseMs: new(uint32(600_000)), BackoffMs: new(uint64(30_000))}); err != nil {
		return err
	}
	jobs, err := q.Receive(ctx, client.ReceiveOptions{Worker: "bounces", Max: 17, Wait: time.Minute})
	if err != nil {
		return err
	}
	for i, job := range jobs {
		if i < 12 {
			_, err = q.GiveUp(ctx, fmt.Sprintf(bounces[i%len(bounces)], job.GetRecord().GetKey()), job.GetReceipt())
		} else {
			_, err = q.Retry(ctx, time.Duration(i-11)*time.Hour, "451 4.7.1 mx.example.net: Greylisted, try again later", job.GetReceipt())
		}
		if err != nil {
			return err
		}
	}
	for i := range uint64(6) {
		if _, err := emails.Schedule(ctx, client.After(time.Duration(i+1)*day), s.email(i)); err != nil {
			return err
		}
	}
	_, err = q.Receive(ctx, worker)
	return err
}

// blockWebhooks delays the first job of each key, which blocks the others.
func blockWebhooks(ctx context.Context, q *client.Queue) error {
	if _, err := q.Ensure(ctx, &logv1.QueueSettings{ByKey: new(true)}); err != nil {
		return err
	}
	jobs, err := q.Receive(ctx, client.ReceiveOptions{Worker: "outage", Max: 100, Wait: time.Minute})
	if err != nil {
		return err
	}
	for _, job := range jobs {
		reason := fmt.Sprintf("POST https://%s/hooks/shop: 503 Service Unavailable", job.GetRecord().GetKey())
		if _, err := q.Retry(ctx, 12*time.Hour, reason, job.GetReceipt()); err != nil {
			return err
		}
	}
	return nil
}
