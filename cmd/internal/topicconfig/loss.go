package topicconfig

import (
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// LossWarnings describes what the settings would delete. t is the topic as client.Topic.Preview returns it for them.
func LossWarnings(t *logv1.Topic, s client.TopicSettings) []string {
	return slices.Concat(appendOnlyWarnings(t, s), ageWarnings(t, s), sizeWarnings(t, s), otherLossWarnings(t, s), growthWarnings(t, s))
}

// growthWarnings warns of a change that deletes nothing, but cannot be undone and can stop clients.
func growthWarnings(t *logv1.Topic, s client.TopicSettings) []string {
	if s.Partitions == nil || *s.Partitions <= max(t.GetPartitions(), 1) {
		return nil
	}
	return []string{fmt.Sprintf("Topic %s will have %d partitions, and can never have fewer. A key may then go to another partition than before. "+
		"Calls with an offset or a condition must name a partition, like %[1]s:0.", t.GetName(), *s.Partitions)}
}

// sizeWarnings describes what a size deletes at once.
func sizeWarnings(t *logv1.Topic, s client.TopicSettings) []string {
	p := t.GetPreview()
	if n := p.GetExcessRecords(); n > 0 {
		return []string{fmt.Sprintf("A size of %s%s permanently deletes %s%d of the %d records of topic %s now, with %s.",
			syntax.Size(p.GetRetainBytes()), eachPartition(t), upTo(p), n, apiconf.Records(t), t.GetName(), syntax.Size(p.GetExcessBytes()))}
	}
	// The newest batch or unfinished jobs may keep the records for now.
	if size := s.RetainSize; size != nil && *size > 0 && t.GetBytes() > *size && (t.GetPartitions() <= 1 || p.GetRetainBytes() == 0) {
		return []string{fmt.Sprintf("Topic %s has %s of records. A size of %s%s will permanently delete the oldest ones beyond that.",
			t.GetName(), syntax.Size(t.GetBytes()), syntax.Size(*size), eachPartition(t))}
	}
	return nil
}

func eachPartition(t *logv1.Topic) string {
	if t.GetPartitions() > 1 {
		return " for each partition"
	}
	return ""
}

func upTo(p *logv1.TopicPreview) string {
	if p.GetAtMost() {
		return "up to "
	}
	return ""
}

// appendOnlyWarnings warns even if nothing expires yet, since the topic was meant to keep its records forever.
func appendOnlyWarnings(t *logv1.Topic, s client.TopicSettings) []string {
	p := t.GetPreview()
	clusterHasLimits := p.GetRetainSeconds() > 0 || p.GetClusterBytes() > 0
	if !t.GetAppendOnly() || !followsCluster(t, s) || !clusterHasLimits {
		return nil
	}
	return []string{fmt.Sprintf("Without -append-only, the cluster's retention applies to topic %s, and will permanently delete its older records. "+
		"To keep them, first exempt it with: logd topic set -keys history %s", t.GetName(), cli.WholeTopicArg(t.GetName()))}
}

// ageWarnings describes what retention by age deletes once t has the settings.
func ageWarnings(t *logv1.Topic, s client.TopicSettings) (lines []string) {
	p := t.GetPreview()
	period := "A retention period of "
	if followsCluster(t, s) {
		period = "The cluster's retention period of "
	}
	period += syntax.Duration(time.Duration(p.GetRetainSeconds()) * time.Second)
	bound := upTo(p)
	if n := p.GetRecords(); n > 0 {
		lines = append(lines, fmt.Sprintf("%s permanently deletes %s%d of the %d records of topic %s now.", period, bound, n, apiconf.Records(t), t.GetName()))
	}
	if n := p.GetScheduledJobs(); n > 0 {
		lines = append(lines, fmt.Sprintf("%s deletes %s%d of the scheduled or delayed jobs of topic %s before they are due; -keep-unfinished keeps them.", period, bound, n, t.GetName()))
	}
	return lines
}

// followsCluster reports whether the cluster's retention applies once t has the settings.
func followsCluster(t *logv1.Topic, s client.TopicSettings) bool {
	hasAge := t.GetRetainSeconds() > 0
	if s.RetainAge != nil {
		hasAge = *s.RetainAge > 0
	}
	hasSize := t.GetRetainBytes() > 0
	if s.RetainSize != nil {
		hasSize = *s.RetainSize > 0
	}
	hasKeys := t.GetKeys() != 0 || s.Keys != nil
	isAppendOnly := t.GetAppendOnly()
	if s.AppendOnly != nil {
		isAppendOnly = *s.AppendOnly
	}
	hasLimit := hasAge || hasSize
	return !hasLimit && !hasKeys && !isAppendOnly
}

// otherLossWarnings describes what happens to pinned jobs, and what the cluster's size and compaction delete.
func otherLossWarnings(t *logv1.Topic, s client.TopicSettings) (lines []string) {
	hasRecords := apiconf.Records(t) > 0
	lowersSize := s.RetainSize != nil && *s.RetainSize > 0 && *s.RetainSize < t.GetRetainBytes()
	if lowersSize && t.GetKeepUnfinished() && t.GetPinnedJobs() > 0 {
		lines = append(lines, fmt.Sprintf("The %d pinned jobs of topic %s count towards its size. Beyond %s, it refuses produces.",
			t.GetPinnedJobs(), t.GetName(), syntax.Size(*s.RetainSize)))
	}
	if size := t.GetPreview().GetClusterBytes(); size > 0 && hasRecords {
		lines = append(lines, fmt.Sprintf("Topic %s holds %s, which will count towards the cluster's size of %s. Beyond that, the largest topics lose their oldest records.",
			t.GetName(), syntax.Size(t.GetHeldBytes()), syntax.Size(size)))
	}
	if t.GetKeepUnfinished() && s.KeepUnfinished != nil && !*s.KeepUnfinished {
		lines = append(lines, fmt.Sprintf("This permanently deletes the unfinished jobs of topic %s that are beyond its age or size, including %d pinned.", t.GetName(), t.GetPinnedJobs()))
	}
	lowersLag := s.CompactionLag != nil && *s.CompactionLag < time.Duration(t.GetCompactionLagSeconds())*time.Second
	if lowersLag && t.GetKeys() != 0 && hasRecords {
		lines = append(lines, fmt.Sprintf("With a shorter lag, compaction permanently deletes the replaced and deleted records of topic %s sooner.", t.GetName()))
	}
	setsNewest := s.Keys != nil && *s.Keys == client.KeysNewest
	if setsNewest && t.GetKeys() != client.KeysNewest && hasRecords {
		lines = append(lines, fmt.Sprintf("Topic %s has the offsets [%d, %d). This permanently deletes all but the newest record of each key; -keys history keeps them all.",
			t.GetName(), t.GetLowest(), t.GetNext()))
	}
	return lines
}
