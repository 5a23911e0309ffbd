package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
)

func TestACLCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"policy.csv": "\ufeffp, gateway, alice, impersonate.as\r\np, alice, orders, consume\r\np, alice, billing*, consume.group\r\n" +
			"p, bob, orders, consume.read\r\np, root, *, admin\r\np, root, *, consume\r\n",
		"broken.csv": "p, alice, orders, read\n",
		// A node's secrets are missing here, as on a machine that only checks the policy.
		"node.hcl":  "bootstrap_expect = 3\nacl {\n policy = \"DIR/policy.csv\"\n consumer_names = \"enforce\"\n}\n",
		"serve.hcl": "listener {\n allow_plaintext = true\n}\nacl {\n policy = \"DIR/policy.csv\"\n}\n",
		"typo.hcl":  "acl {\n policy = \"DIR/policy.csv\"\n consumer_name = \"enforce\"\n}\n",
		"open.hcl":  "bootstrap_expect = 3\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", filepath.ToSlash(dir))), 0o600))
	}
	const node = "-config DIR/node.hcl "
	for _, tc := range []struct {
		args string
		code int
		want string
	}{
		{node + "alice consume.read orders:1", 0, "Allowed\n"},
		{node + "-via gateway -consumer billing alice consume.commit orders", 0, "Allowed\n"},
		{node + "alice consume.ack orders", 0, "also needs consume.group on its name"},
		{node + "alice consume.group billing:2feu", 0, "Allowed\n"},
		{node + "-role admin -consumer risk root consume.manage orders", 0, "Allowed\n"},
		{node + "-acl-consumer-names warn -consumer risk alice consume orders", 0, "without this rule: p, alice, risk, consume.group"},
		{"-config DIR/serve.hcl -consumer risk alice consume.ack orders", 0, "Allowed\n"},
		{"-acl-policy DIR/policy.csv root admin *", 0, "Allowed\n"},

		{"-acl-policy DIR/policy.csv -consumer billing root consume.commit orders", 1, "gives that name to others: add p, root, billing, consume.group"},
		{node + "-consumer risk alice consume.commit orders", 1, "add p, alice, risk, consume.group"},
		{node + "-consumer risk root consume.manage orders", 1, "add p, root, risk, consume.group"},
		{node + "alice consume.group orders", 1, "add p, alice, orders, consume.group"},
		{node + "-consumer billing bob consume.read orders", 1, "add p, bob, orders, consume.commit"},
		{node + "-via gateway bob consume.read orders", 1, "add p, gateway, bob, impersonate.as"},
		{node + "alice consume.read *", 1, "add p, alice, *, consume.read"},
		{node + "-format json alice produce orders", 1, `"allowed": false`},

		{node + "alice read orders", 2, "one of produce, consume"},
		{node + "alice consume orders*", 2, "give one name"},
		{node + "alice consume.group eu/billing", 2, "eu:2fbilling"},
		{node + "alice manage orders", 2, "only through a proxy"},
		{node + "-consumer billing alice produce orders", 2, "uses no cursor or queue"},
		{node + "-consumer * alice consume orders", 2, "cursor"},
		{node + "alice consume", 2, "give a principal, an action and a topic"},
		{node + "-acl-consumer-names on alice consume orders", 2, "must be off or warn or enforce"},
		{"-acl-policy DIR/broken.csv alice consume orders", 2, "broken.csv:1"},
		{"-acl-policy DIR/missing.csv alice consume orders", 2, "missing.csv"},
		{"-config DIR/typo.hcl alice consume orders", 2, "consumer_name"},
		{"-config DIR/missing.hcl -acl-policy DIR/policy.csv alice consume orders", 2, "missing.hcl"},
		{"-config DIR/open.hcl alice consume orders", 2, "there is no policy"},
	} {
		args := strings.Fields("acl check " + tc.args)
		for i := range args {
			args[i] = strings.Replace(args[i], "DIR", dir, 1)
		}
		got := logd(t, "", args...)
		require.Equal(t, tc.code, got.code, "%s: %s%s", tc.args, got.stdout, got.stderr)
		if tc.code == 2 {
			require.Contains(t, got.stderr, tc.want, tc.args)
		} else {
			require.Contains(t, got.stdout, tc.want, tc.args)
		}
	}
}

func TestConsumerNamesNeedAPolicy(t *testing.T) {
	t.Parallel()
	empty := filepath.Join(t.TempDir(), "serve.hcl")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	got := logdIn(t, []string{"LOGD_ACL_CONSUMER_NAMES=enforce"}, "", "validate", "-serve", empty)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "needs acl.policy")
}

func TestTheRulesOfRefusalsAndWarningsGrantNoMoreThanNeeded(t *testing.T) {
	c, user, admin := oneNode(t)
	user.ok("produce -topic orders a b")
	user.ok("queue create -topic orders ship")
	node := c.Nodes()[0]
	apply := func(names, policy string) {
		t.Helper()
		testutil.ReplaceFile(t, node.Config().ACL.Policy, "p, proxy1, *, impersonate\np, admin, *, admin\np, admin, *, consume\n"+policy)
		_, err := node.Agent().Reload(func() (config.Node, error) {
			next := node.Config()
			next.ACL.ConsumerNames = names
			return next, nil
		})
		require.NoError(t, err)
	}
	refusal := func(line string) string {
		t.Helper()
		got := logdIn(t, user.environ, "", strings.Fields(line)...)
		require.Equal(t, 1, got.code, got.stdout)
		return got.stderr
	}

	apply("off", "p, proxy1, other, consume\n")
	read := regexp.MustCompile(`p, proxy1, orders, [a-z.]+`).FindString(refusal("consume -topic orders"))
	apply("off", read)
	user.ok("consume -topic orders")
	require.Contains(t, refusal("queue purge -topic orders -yes ship"), "consume.manage")

	const reader = "p, proxy1, orders, consume\n"
	apply("warn", reader)
	user.ok("consume -topic orders -cursor billing")
	status := logd(t, "", "status", "-admin", node.Agent().AdminAddr()).stdout
	require.Regexp(t, `(?s)Consumer names:? +warn.*POLICY.* [0-9a-f]{12}\n`, status)
	_, missing, _ := strings.Cut(status, "queues and groups:\n")
	require.Equal(t, "p, proxy1, billing, consume.group\n", missing)

	apply("enforce", reader+missing)
	user.ok("consume -topic orders -cursor billing")
	require.Contains(t, refusal("queue purge -topic orders -yes ship"), "add p, proxy1, ship, consume.group")
	admin.ok("queue purge -topic orders -yes ship")
}
