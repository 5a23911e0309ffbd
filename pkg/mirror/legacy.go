package mirror

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// The source and the target are upgraded separately. This file has what a mirror does while one of them is in a format
// before 3, or has nodes that send no pages.

const upgradeAdvice = "upgrade the target, and run logd operator upgrade there"

// hasJobs reports whether both clusters are in format 3.
func (c *comparison) hasJobs() bool {
	return min(c.source.GetFormat(), c.target.GetFormat()) >= entry.FormatTables
}

// hasLegacyCluster reports whether the last response of either cluster had a format before 3.
func (m *Mirror) hasLegacyCluster() bool {
	return min(m.source.format, m.target.format) < entry.FormatTables
}

// configOf returns the settings of a topic in the source as the target stores them.
func (c *comparison) configOf(t *nodev1.MirrorTopic) record.TopicConfig {
	config := apiconf.FromNode(t)
	switch format := c.target.GetFormat(); {
	case format < entry.FormatTables:
		return entry.LegacyTopicConfig(config)
	case format < entry.Format5:
		return entry.EssentialConfig(config)
	}
	return kafkaconf.AdoptCompression(config, c.kafkaSettingsOf(t)) // a source in format 4 has only Kafka's setting
}

// settingOfFormat3 names a setting of t without which its copy would be wrong, or returns "".
func settingOfFormat3(t *nodev1.MirrorTopic) string {
	switch {
	case t.GetKeepUnfinished():
		return "keep_unfinished"
	case t.GetKeys() != 0:
		return "the setting keys"
	}
	return ""
}

// copyLegacyConsumers copies each changed cursor and queue whole, without dones or pages of jobs.
func (s *session) copyLegacyConsumers(ctx context.Context) error {
	due := s.awaited
	flowing := s.current.flowing()
	switch now := s.current; {
	case isCopied(now.source, flowing):
		due = now
		s.awaited = nil
	case due != nil && isCopied(due.source, flowing):
		s.awaited = now
	default:
		// Keep waiting for the older comparison. Under steady writes, the target never has all records of the newest.
		s.awaited = cmp.Or(due, now)
		return nil
	}
	all, err := s.changesOf(due)
	if err != nil {
		return err
	}
	refusal, err := s.setConsumers(ctx, due.version(), all)
	s.refusal = cmp.Or(refusal, due.inexpressibleQueue())
	s.hasConsumers = err == nil
	return err
}

// version returns the version under which to send the consumers of c. The target ignores a version lower than its
// stored one, since that comes from a slower mirror. But c described the source after the target. So if the source's
// version is the lower one here, the source was restored from older data, and its consumers are still the newest.
func (c *comparison) version() uint64 {
	return max(c.source.GetVersion(), linkTo(c.target, c.link.GetPeer()).GetVersion())
}

// inexpressibleQueue names a queue that a target in format 2 cannot take, or returns "". Its copy stays as it is.
func (c *comparison) inexpressibleQueue() string {
	for _, t := range c.source.GetTopics() {
		for _, q := range t.GetQueues() {
			if len(q.GetProgress()) == 0 {
				k, _ := entry.DecodeCopiedConsumer(q.GetHead()) // changesOf reports the error
				return fmt.Sprintf("%s has settings or waiting jobs that need format 3: %s", k.Consumer, upgradeAdvice)
			}
		}
	}
	return ""
}

// describeAt is one attempt of describe. An older node has a small state, and describes it in one message.
func (c *cluster) describeAt(ctx context.Context, leader nodev1.MirrorClient, req *nodev1.DescribeRequest) (*nodev1.Description, error) {
	if len(req.GetPatterns()) > 0 {
		d, err := c.describePages(ctx, leader, req)
		c.lacksPages = status.Code(err).String() == "Unimplemented"
		if !c.lacksPages {
			return d, err
		}
	}
	return leader.Describe(ctx, req)
}

// read opens a stream of records at the node that has just described its topics.
func (c *cluster) read(ctx context.Context, req *nodev1.ReadRequest) (nodev1.Mirror_ReadClient, error) {
	leader := nodev1.NewMirrorClient(c.conn.Conn())
	if c.lacksPages {
		return leader.Read(ctx, req)
	}
	return c.readPages(ctx, leader, req)
}
