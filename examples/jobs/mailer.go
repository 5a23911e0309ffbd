package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	netmail "net/mail"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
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
	topic   *client.Topic
	queue   *client.Queue
	reports *client.Topic
	daily   *client.Queue // gets a periodic job for each report
}

func newMailer(c *client.Client) *mailer {
	topic := c.Topic("mail")
	reports := c.Topic("reports")
	return &mailer{topic, topic.Queue("send"), reports, reports.Queue("daily")}
}

// setUp is idempotent. The queue gives up after three seconds, so that you can watch it. Real mail deserves hours.
func (m *mailer) setUp(ctx context.Context) error {
	// Sent mail leaves the disk after an hour. Unsent mail stays, however long it waits.
	settings := client.TopicSettings{KeepUnfinished: new(true), RetainAge: new(time.Hour), RetainSize: new(uint64(1 << 30))}
	settings.Keys = new(client.KeysHistory) // to find the jobs of an address
	if _, err := m.topic.Ensure(ctx, settings); err != nil {
		return err
	}
	sending := &logv1.QueueSettings{
		MaxAttempts: new(uint32(3)),
		BackoffMs:   new(uint64(1000)),
		ByKey:       new(true),
		RateLimit:   new(uint32(50)), // what the mail provider accepts in a second, from all workers together
	}
	if _, err := m.queue.Ensure(ctx, sending); err != nil {
		return err
	}
	if _, err := m.reports.Ensure(ctx, client.TopicSettings{RetainAge: new(7 * 24 * time.Hour)}); err != nil {
		return err
	}
	_, err := m.daily.Ensure(ctx, &logv1.QueueSettings{Cron: new("0 7 * * *"), CronZone: new("Europe/Berlin")})
	return err
}

// signUp adds a welcome mail, and a reminder for tomorrow. With its request ids, a caller that has crashed can call it again.
func (m *mailer) signUp(ctx context.Context, to string) (reminder uint64, _ error) {
	added, err := m.topic.Add(ctx,
		client.NewJob{Record: mail{to, "Welcome"}.record(), RequestID: "welcome:" + to},
		client.NewJob{Record: mail{to, "Please confirm"}.record(), RequestID: "reminder:" + to, Due: client.After(24 * time.Hour)},
	)
	if err != nil {
		return 0, err
	}
	return added[1].Offset, nil
}

// resetPassword adds a mail that passes the backlog, because the customer is waiting for it.
func (m *mailer) resetPassword(ctx context.Context, to string) error {
	_, err := m.topic.Add(ctx, client.NewJob{Record: mail{to, "Reset your password"}.record(), Priority: 1})
	return err
}

// report adds a mail to the shop's owner for each periodic job, until ctx ends.
func (m *mailer) report(ctx context.Context, warn func(error)) error {
	return m.daily.Work(ctx, client.WorkOptions{OnError: warn}, func(ctx context.Context, d *logv1.Delivery) error {
		tick := string(d.Record.Value) // the same in each attempt, so a repeated job adds no second mail
		_, err := m.topic.Add(ctx, client.NewJob{Record: mail{"owner@example.com", "Report of " + tick}.record(), RequestID: "report:" + tick})
		return err
	})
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
