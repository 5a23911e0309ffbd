package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestTheClustersAgeLimitsNoScheduleInATopicWithItsOwnSize(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.Retention = func() *nodev1.Retention { return &nodev1.Retention{AgeNanos: int64(time.Hour)} }
	})
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{RetainSize: 1 << 20}, 0))
	call(r.jobsOf("alice").Schedule(r.ctx, inHours(2, "orders", "x"))).ok(t)
}

func TestAFullTopicSaysWhatFillsIt(t *testing.T) {
	r := startTopics(t, onlyOrders+"p, alice, default, produce\n")
	alice, config := r.jobsOf("alice"), record.TopicConfig{KeepUnfinished: true, RetainAge: time.Hour, RetainSize: 1000}
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", config, 0))
	require.NoError(t, r.real.UpdateTopic(r.ctx, "default", config, record.AllTopicFields))
	r.setMail(nil).ok(t)
	topics := []string{"orders", "default"}
	for _, topic := range topics {
		call(alice.Schedule(r.ctx, inHours(365*24, topic, strings.Repeat("x", 1000)))).ok(t)
	}
	for _, name := range topics {
		require.Eventually(t, func() bool { topic, _ := r.real.Topics().Find(name); return topic.IsFull }, time.Minute, 10*time.Millisecond)
	}
	log := logv1.NewLogClient(r.dial(tlsconf.RoleClient, "alice"))
	for want, err := range map[string]error{
		`Queue "mail" has 1,`:    call(alice.Schedule(r.ctx, inHours(1, "orders", "x"))).err,
		"wait for a first queue": call(log.Produce(r.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}})).err,
	} {
		require.ErrorContains(t, err, want)
		require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
	}
}

func TestTheClustersAgeLimitsAScheduleOnlyOnceTheQueuesAreDeleted(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.Retention = func() *nodev1.Retention { return &nodev1.Retention{AgeNanos: int64(time.Hour)} }
	})
	alice := r.jobsOf("alice")
	call(alice.Schedule(r.ctx, inHours(2, "orders", "x"))).ok(t)
	r.setMail(nil).ok(t)
	call(r.root.DeleteQueue(r.ctx, &logv1.DeleteQueueRequest{Topic: "orders", Queue: "mail"})).ok(t)
	require.ErrorContains(t, call(alice.Schedule(r.ctx, inHours(2, "orders", "x"))).err, "only 1h; create its queue again")
}
