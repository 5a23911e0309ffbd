package agent

import (
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/retention"
)

func retain(c config.Retain) replica.Retain {
	return replica.Retain{Age: c.Age, Bytes: int64(c.Size)}
}

// retentionOf returns the settings in c that delete records.
func retentionOf(c *config.Node) *retention.Settings {
	s := &retention.Settings{Limits: retain(c.Retain), TopicAges: map[uint64]int64{}}
	for _, d := range c.Declared {
		if d.RetainAge > 0 {
			s.TopicAges[retention.TopicKey(d.Name)] = int64(d.RetainAge)
		}
	}
	return s
}

// reportRetention returns this node's retention settings for its answer to Stats.
func (a *Agent) reportRetention() *nodev1.Retention {
	s := a.retention.Load()
	return &nodev1.Retention{AgeNanos: int64(s.Age), Bytes: s.Bytes, TopicAgeNanos: s.TopicAges}
}

// noteRetention records the settings from another node's Stats.
func (a *Agent) noteRetention(id string, reported *nodev1.Retention) {
	var s *retention.Settings
	if reported != nil {
		limits := replica.Retain{Age: time.Duration(reported.GetAgeNanos()), Bytes: reported.GetBytes()}
		s = &retention.Settings{Limits: limits, TopicAges: reported.GetTopicAgeNanos()}
	}
	if a.reports.Note(id, s) {
		wait.Wake(a.redeclare)
	}
}

// agreement returns what this node may delete while it leads.
func (a *Agent) agreement() retention.Agreement {
	var voters []string
	for _, p := range a.replica.View().Peers {
		if p.Voter {
			voters = append(voters, p.ID)
		}
	}
	return a.reports.Agreement(a.id, a.retention.Load(), voters)
}

// retentionWarning returns a warning if this node leads and a voter has other settings, and "" otherwise.
func (a *Agent) retentionWarning() string {
	differing := a.agreement().Differing
	if len(differing) == 0 || !a.replica.View().IsLeader {
		return ""
	}
	return fmt.Sprintf("retain or a retain_age differs between this leader and %s: "+
		"it deletes only what a majority would delete too, which may be nothing. Give all nodes the same settings", strings.Join(differing, ", "))
}
