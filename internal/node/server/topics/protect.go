package topics

import (
	"context"
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	"github.com/logd-io/logd/pkg/apierr"
)

// The setting topics.protect guards against mistakes in calls, so the leader checks it here, where all protocols meet. The state
// machine does not know it. Topic blocks and mirrors therefore still change a protected topic, as their configuration says.

// isProtected reports whether topics.protect covers a topic or a partition.
func (s *Service) isProtected(name string) bool {
	return s.Protected().Match(name)
}

// checkRemoval refuses to delete or to trim a protected topic. It does so even if no record would go, so that a periodic trim fails
// at its first run.
func (s *Service) checkRemoval(ctx context.Context, name, action string) error {
	if !s.isProtected(name) {
		return nil
	}
	if _, err := s.currentRows(ctx, name); err != nil {
		return err
	}
	return topiclist.ProtectedError(name, action)
}

// checkKeepsAsMuch refuses settings with which a protected topic would keep less.
func (s *Service) checkKeepsAsMuch(ctx context.Context, name string, change record.TopicConfig, fields record.TopicFields) error {
	if !s.isProtected(name) {
		return nil
	}
	rows, err := s.currentRows(ctx, name)
	if err != nil {
		return err
	}
	// Many tools create a topic first and configure it then. That is no worse than creating it with those settings.
	if !slices.ContainsFunc(rows, func(t catalog.Topic) bool { return t.Next > 0 }) {
		return nil
	}
	for _, t := range rows { // the age of dead letters depends on each partition's queues
		if loss := s.lossBy(t, t.Config.With(change, fields)); loss != "" {
			return topiclist.ProtectedError(name, loss)
		}
	}
	return nil
}

// currentRows returns the partitions of a topic, with all that was committed before the call. A new leader may not have applied
// the latest settings yet, and would take a shorter period for a longer one.
func (s *Service) currentRows(ctx context.Context, name string) ([]catalog.Topic, error) {
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	rows, err := s.Catalog.Rows(record.BaseTopic(name))
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, apierr.TopicNotFound{Topic: name}
	}
	return rows, err
}

// lossBy names what in the next configuration lets a topic lose records that it would keep now. It returns "" if nothing does.
func (s *Service) lossBy(t catalog.Topic, next record.TopicConfig) string {
	now := t.Config
	followsCluster := now.HasOwnRetention() && !next.HasOwnRetention()
	isShorter := isLowerLimit(s.ageOf(t.Name, now), s.ageOf(t.Name, next))
	switch {
	case followsCluster && (isShorter || s.Retention().GetBytes() > 0):
		return "a return to the cluster's retention"
	case isShorter:
		return "a shorter retention period"
	case isLowerLimit(now.RetainSize, next.RetainSize):
		return "a first or smaller size"
	case next.Keys == record.KeysNewest && now.Keys != record.KeysNewest:
		return "keeping only the newest record of each key"
	case now.KeepUnfinished && !next.KeepUnfinished:
		return "ending keep_unfinished"
	case t.KeepsUnfinished() && !next.KeepUnfinished && next.RetainAge > 0 && next.RetainAge != now.RetainAge:
		return "a retention period of its own, which deletes unfinished jobs"
	}
	return ""
}

// isLowerLimit compares two limits, of which 0 means none.
func isLowerLimit[T ~int64](now, next T) bool { return next > 0 && (now == 0 || next < now) }
