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

func TestDeclaredKeysDeleteOnlyWithAMajority(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	all := w.operateThree(config.Retain{}, config.Topic{Name: "a"}, config.Topic{Name: "new", Keys: "History", TombstoneAge: 48 * time.Hour})
	leader := all[0]
	admin := logv1.NewTopicsClient(w.dial(leader.node, tlsconf.RoleAdmin))
	declare := func(o *operatedNode, keys string, age time.Duration) []string {
		o.cfg.Declared = []config.Topic{{Name: "a", Keys: keys, TombstoneAge: age}}
		return o.reload()
	}
	await := func(name string, keys record.KeyMode, age time.Duration) {
		t.Helper()
		testutil.Eventually(t, timeout, func() error {
			got, err := topiclist.Find(leader.ctx, admin, name)
			if c := apiconf.FromTopic(got); err == nil && c != (record.TopicConfig{Keys: keys, TombstoneAge: age}) {
				err = fmt.Errorf("the topic has %v", c)
			}
			return err
		})
	}
	await("new", record.KeysHistory, 48*time.Hour)
	leader.write("a", 5, 1)
	require.Equal(t, []string{`a change of keys deletes up to 4 records of topic "a": all but the newest of each key. "history" keeps them`},
		declare(leader, "newest", time.Second))
	leader.awaitPage("/api/status", `no majority of voters has a keys and tombstone_age`)
	declare(all[1], "history", time.Hour)
	await("a", record.KeysHistory, time.Hour)
	declare(all[1], "newest", time.Minute)
	await("a", record.KeysNewest, time.Minute)

	declare(all[1], "", 0)
	require.Empty(t, declare(leader, "", 2*time.Hour))
	await("a", record.KeysNewest, 2*time.Hour)
	declare(leader, "history", 0)
	await("a", record.KeysHistory, 2*time.Hour)
}
