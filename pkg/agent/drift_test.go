package agent_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestANodeThatMissesAChangeOfThePolicyIsNamed(t *testing.T) {
	t.Parallel()
	const (
		joins   = "p, n0, *, join\np, n1, *, join\np, n2, *, join\n"
		revoked = "p, alice, *, consume\n"
		agree   = `"missing_rules":\s*\[\],\s*"warnings":\s*\[\]`
	)
	w := newWorld(t)
	w.heartbeat = time.Second
	var all []*operatedNode
	for i := range 3 {
		c := w.config(fmt.Sprint("n", i), 3)
		c.ACL.Policy = filepath.Join(t.TempDir(), "policy.csv")
		testutil.ReplaceFile(t, c.ACL.Policy, fmt.Sprintf("# the file of n%d\n", i)+joins+revoked)
		all = append(all, w.operate(c))
	}
	// requireOutlier waits until every node names the outlier, and only that one has the metric.
	requireOutlier := func(outlier int, others string) {
		t.Helper()
		for i, o := range all {
			o.awaitPage("/api/status", "acl policies differ", fmt.Sprintf(`[0-9a-f]{12} on n%d[;"]`, outlier), `[0-9a-f]{12} on `+others+`[;"]`)
			want := "0"
			if i == outlier {
				want = "1"
			}
			require.Contains(t, o.get("/metrics"), "\nlogd_acl_policy_differs "+want+"\n")
		}
	}
	requireAgreement := func() {
		t.Helper()
		for _, o := range all {
			o.awaitPage("/api/status", `(?s)("policy":\s*"[0-9a-f]{12}".*){4}`, agree)
			require.Contains(t, o.get("/metrics"), "\nlogd_acl_policy_differs 0\n")
		}
	}
	requireAgreement()

	for _, o := range all[:2] {
		testutil.ReplaceFile(t, o.cfg.ACL.Policy, joins)
	}
	requireOutlier(2, "n0, n1")
	testutil.ReplaceFile(t, all[2].cfg.ACL.Policy, joins)
	requireAgreement()

	all[0].cfg.ACL.ConsumerNames = "enforce"
	all[0].reload()
	requireOutlier(0, "n1, n2")
}
