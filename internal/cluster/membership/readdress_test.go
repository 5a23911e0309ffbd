package membership_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/dnstest"
)

func TestAMemberFollowsItsAdvertisedName(t *testing.T) {
	t.Parallel()
	for _, role := range []membership.Role{membership.RoleStorage, membership.RoleProxy} {
		t.Run(string(role), func(t *testing.T) {
			t.Parallel()
			const stale = "127.0.0.2"
			testutil.NeedLoopback(t, stale)
			s := dnstest.New(t)
			s.Set("m.test.", stale)
			names, err := dial.New(dial.Config{Resolver: &lookup.Resolver{Nameserver: s.Dial}})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, names.Close()) })

			n1 := start(t, config("n1", membership.RoleStorage))
			cfg := config("m", role) // without retry_join, so that it has to remember n1
			cfg.Names = names
			cfg.AdvertiseAddr = "m.test.:0"
			m := start(t, cfg)
			_, err = m.Join([]string{n1.Addr()})
			require.NoError(t, err)
			awaitAliveAt(t, n1, "m", stale)
			awaitAliveAt(t, m, "n1", n1.Addr())
			m.SetTags(func(tags *membership.Tags) { tags.Version = "changed" })

			s.Set("m.test.", "127.0.0.1")
			awaitAliveAt(t, m, "m", m.Addr())
			awaitAliveAt(t, n1, "m", m.Addr())
			require.Equal(t, "changed", find(n1, "m").Version)
			require.Empty(t, m.ended)
		})
	}
}
