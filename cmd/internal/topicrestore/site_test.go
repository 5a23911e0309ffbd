package topicrestore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// timeout ends a wait for something that must happen. It is for a machine that hangs.
const timeout = 2 * time.Minute

func TestMain(m *testing.M) {
	if order := os.Getenv(victimVariable); order != "" {
		if err := runVictim(order); err != nil {
			panic(err)
		}
		return
	}
	testutil.VerifyClusterMain(m)
}

// A site is a cluster with a client and an operator.
type site struct {
	*devcluster.Cluster
	t     *testing.T
	ctx   context.Context
	proxy *client.Client
}

func startSite(t *testing.T, nodes int, configure func(*config.Node)) *site {
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = nodes
		o.Kafka = []string{"127.0.0.1:0"}
		o.Configure = func(n *config.Node) {
			n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t)
			n.Log.SegmentSize = 2 * config.MiB
			if configure != nil {
				configure(n)
			}
		}
	})
	return &site{c, t, testutil.Context(t, 5*timeout), clustertest.Dial(t, c)}
}

func (s *site) connect() *cli.Connect {
	f := s.Files(tlsconf.RoleAdmin)
	return &cli.Connect{Address: s.Nodes()[0].Addr(), Timeout: timeout, Certs: cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key}}
}

// backup returns the name of a new backup of all topics.
func (s *site) backup() string {
	var content bytes.Buffer
	_, err := backup.Write(s.ctx, s.proxy, &content, backup.Options{To: math.MaxUint64, Timeout: timeout, Progress: func(uint64) {}})
	require.NoError(s.t, err)
	file := filepath.Join(s.t.TempDir(), "backup.logd")
	require.NoError(s.t, os.WriteFile(file, content.Bytes(), 0o600))
	return file
}

func openBackup(file string) (*export.Reader, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return export.NewReader(bytes.NewReader(content))
}

// restore restores "orders" from a backup, in a new work directory unless o has one.
func (s *site) restore(file string, o Options) (_ *Result, err error) {
	if o.Topic == "" {
		o.Topic = "orders"
	}
	if o.WorkDir == "" {
		o.WorkDir = s.t.TempDir()
	}
	if o.Approve == nil {
		o.Approve = func(*Plan) error { return nil }
	}
	o.Source.Backup, err = openBackup(file)
	if err != nil {
		return nil, err
	}
	return Run(s.ctx, cli.Env{}, s.connect(), o)
}

func (s *site) mustRestore(file string, o Options) *Result {
	s.t.Helper()
	result, err := s.restore(file, o)
	require.NoError(s.t, err)
	return result
}

// at returns an OnStep that runs the callback before one step.
func at(step Step, do func()) func(Step) {
	return func(s Step) {
		if s == step {
			do()
		}
	}
}

func (s *site) create(topic string, settings client.TopicSettings) {
	_, err := s.proxy.Topic(topic).CreateWith(s.ctx, settings)
	require.NoError(s.t, err)
}

// produce appends a record for each key, with the value "of <key>".
func (s *site) produce(topic string, keys ...string) {
	for _, key := range keys {
		_, err := s.proxy.Topic(topic).Produce(s.ctx, &logv1.Record{Key: []byte(key), Value: []byte("of " + key)})
		require.NoError(s.t, err)
	}
}

func (s *site) delete(topic string) {
	_, err := s.proxy.Topic(topic).Delete(s.ctx)
	require.NoError(s.t, err)
}

// giveUp turns the next job of the queue "work" into a dead letter.
func (s *site) giveUp(topic string) {
	q := s.proxy.Topic(topic).Queue("work")
	got, err := q.Receive(s.ctx, client.ReceiveOptions{Wait: time.Minute})
	require.NoError(s.t, err)
	require.Len(s.t, got, 1)
	_, err = q.GiveUp(s.ctx, "broken", got[0].GetReceipt())
	require.NoError(s.t, err)
}

func (s *site) kafka(opts ...kgo.Opt) *kgo.Client {
	own := []kgo.Opt{
		kgo.SeedBrokers(s.Kafka()...), kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.RequestRetries(100_000), kgo.RetryTimeout(timeout),
	}
	c, err := kgo.NewClient(append(own, opts...)...)
	require.NoError(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

// commit stores an offset of the group "billing" in partition 0.
func (s *site) commit(topic string, offset int64) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "billing"
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: new("note")}}}}
	resp, err := req.RequestWith(s.ctx, s.kafka())
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Topics[0].Partitions[0].ErrorCode)
}

// contents is all that a backup has of a topic and its dead letters, apart from their ids.
type contents struct {
	Topics    []export.Topic
	Consumers []export.Consumer
	Records   map[string][]string // by partition: offset, append time and the stored bytes
}

func contentsOf(t *testing.T, file, topic string) contents {
	x, err := openBackup(file)
	require.NoError(t, err)
	j := &job{Options: Options{Topic: topic}}
	c := contents{Records: map[string][]string{}}
	for _, row := range x.Header.Topics {
		row.ID = 0
		if j.rename(row.Name) != "" {
			c.Topics = append(c.Topics, row)
		}
	}
	for _, k := range x.Header.Consumers {
		if j.rename(k.Topic) != "" {
			c.Consumers = append(c.Consumers, k)
		}
	}
	for {
		b, err := x.Next()
		if err == io.EOF { //nolint:errorlint // it is never wrapped
			return c
		}
		require.NoError(t, err)
		for offset, rest := b.FirstOffset, b.Records; len(rest) > 0 && j.rename(b.Topic) != ""; offset++ {
			var stored []byte
			stored, rest, err = record.Cut(rest)
			require.NoError(t, err)
			c.Records[b.Topic] = append(c.Records[b.Topic], fmt.Sprintf("%d %d %q", offset, b.Timestamp, stored))
		}
	}
}

// contents returns what the cluster has of a topic now.
func (s *site) contents(topic string) contents { return contentsOf(s.t, s.backup(), topic) }

func erasures(t *testing.T, text string) *Erasures {
	list, err := parseErasures([]byte(text), "orders")
	require.NoError(t, err)
	return list
}
