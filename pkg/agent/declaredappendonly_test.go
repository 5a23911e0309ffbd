package agent_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestABlockSetsAppendOnlyAndNeverEndsIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	all := w.operateThree(config.Retain{}, config.Topic{Name: "a", RetainAge: time.Hour})
	leader := all[0]
	admin := logv1.NewTopicsClient(w.dial(leader.node, tlsconf.RoleAdmin))
	declare := func(block config.Topic, nodes ...*operatedNode) {
		block.Name = "a"
		for _, o := range nodes {
			o.cfg.Declared = []config.Topic{block}
			warnings := o.reload()
			if o == leader { // a follower may not know of the property yet
				require.Empty(t, warnings, "nothing is deleted")
			}
		}
	}
	await := func(want record.TopicConfig) {
		t.Helper()
		testutil.Eventually(t, timeout, func() error {
			got, err := topiclist.Find(leader.ctx, admin, "a")
			if c := apiconf.FromTopic(got); err == nil && c != want {
				err = fmt.Errorf("the topic has %v", c)
			}
			return err
		})
	}
	await(record.TopicConfig{RetainAge: time.Hour})
	leader.write("a", 5, 1)
	declare(config.Topic{AppendOnly: true}, leader)
	leader.awaitPage("/api/status", "no majority of voters has append_only")
	declare(config.Topic{AppendOnly: true}, all[1])
	await(record.TopicConfig{RetainAge: time.Hour, AppendOnly: true})

	declare(config.Topic{RetainAge: time.Minute, Keys: "newest"}, all...)
	leader.awaitPage("/api/status", "is append-only, and refuses this retain_age and keys")
	declare(config.Topic{RetainAge: 2 * time.Hour}, leader)
	await(record.TopicConfig{RetainAge: 2 * time.Hour, AppendOnly: true})
}
