package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	netmail "net/mail"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// mail is the value of a job.
type mail struct {
	To      string `json:"to"`
	Subject string `json:"subject"`
}

func (m mail) record() *logv1.Record {
	value, _ := json.Marshal(m) // strings always have an encoding
	return &logv1.Record{Key: []byte(m.To), Value: value}
}

// mailer is the application. All its state is in logd, so any number of copies can run.
type mailer struct {
	client *client.Client
	topic  *client.Topic
	queue  *client.Queue
}

func newMailer(c *client.Client) *mailer {
	topic := c.Topic("mail")
	return &mailer{c, topic, topic.Queue("send")}
}

// setUp is idempotent. The queue gives up after three seconds, so that you can watch it. Real mail deserves hours.
func (m *mailer) setUp(ctx context.Context) error {
	// Sent mail leaves the disk after an hour. Unsent mail stays, however long it waits.
	settings := client.TopicSettings{KeepUnfinished: new(true), RetainAge: new(time.Hour), RetainSize: new(uint64(1 << 30))}
	if _, err := m.topic.CreateWith(ctx, settings); err != nil && apierr.ReasonOf(err) != apierr.ReasonTopicExists {
		return err
	}
	_, err := m.queue.Ensure(ctx, &logv1.QueueSettings{MaxAttempts: new(uint32(3)), BackoffMs: new(uint64(1000)), ByKey: new(true)})
	return err
}

// signUp adds a welcome mail, and a reminder for tomorrow. With its request ids, a caller that has crashed can call it again.
func (m *mailer) signUp(ctx context.Context, to string) (reminder uint64, _ error) {
	id := fmt.Sprintf("%x", sha256.Sum224([]byte(to))) // a request id is short ASCII
	if _, err := m.topic.ProduceOnce(ctx, "w-"+id, mail{to, "Welcome"}.record()); err != nil {
		return 0, err
	}
	offsets, err := m.client.Schedule(ctx, "r-"+id, "", client.After(24*time.Hour), m.topic.Part(mail{to, "Please confirm"}.record()))
	if err != nil {
		return 0, err
	}
	return offsets[0], nil
}

// work sends mail until ctx ends. After a crash it may send one twice, so give a real provider the offset as an idempotency key.
func (m *mailer) work(ctx context.Context, send func(context.Context, mail) error, warn func(error)) error {
	return m.queue.Work(ctx, client.WorkOptions{Workers: 4, OnError: warn}, func(ctx context.Context, d *logv1.Delivery) error {
		msg, err := parseMail(d.Record.Value)
		if err != nil {
			return fmt.Errorf("%w: %w", client.ErrGiveUp, err) // no retry can help
		}
		return send(ctx, msg) // after an error, the queue retries with its backoff
	})
}

func parseMail(value []byte) (msg mail, err error) {
	if err = json.Unmarshal(value, &msg); err == nil {
		_, err = netmail.ParseAddress(msg.To)
	}
	return msg, err
}

func (m *mailer) listDead(ctx context.Context, out io.Writer) error {
	for job, err := range m.queue.Jobs(ctx, client.JobFilter{State: logv1.JobState_JOB_STATE_DEAD}) {
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "job %d to %q died at attempt %d: %q\n", job.Offset, job.Record.GetKey(), job.Failures, job.LastError)
	}
	return nil
}
