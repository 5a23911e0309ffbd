package authz

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func withNames(t *testing.T, names ConsumerNames, model, policy string) *Authorizer {
	t.Helper()
	a := authorizerOf(t, model, policy)
	a.current.Load().names = names
	return a
}

func tryConsumer(a *Authorizer, c Caller, method, topic, name string) error {
	g, err := a.Check(c, method)
	if err == nil {
		_, err = a.CheckConsumer(g, record.Consumer{Topic: topic, Name: name})
	}
	return err
}

func TestWhatGivesAName(t *testing.T) {
	const reads = "p, gw, *, impersonate\np, bob, *, consume\n"
	anyAction := strings.Replace(initModel, "r.act == p.act", "keyMatch(r.act, p.act)", 1)
	unlessDenied := strings.Replace(denyModel, "some(where (p.eft == allow)) && ", "", 1)
	bob := Caller{Role: client, Name: "bob"}
	for name, tc := range map[string]struct {
		model, policy string
		caller        Caller
		want          bool
	}{
		"consume on all topics":      {"", reads, bob, false},
		"consume on the name":        {"", reads + "p, bob, billing, consume", bob, false},
		"the name":                   {"", reads + "p, bob, billing, consume.group", bob, true},
		"a prefix":                   {initModel, reads + "p, b*, bill*, consume.group", proxiedCaller("bob"), true},
		"a role":                     {"", reads + "p, team, *, consume.group\ng, bob, team", bob, true},
		"another name":               {"", reads + "p, bob, billing2, consume.group", bob, false},
		"the proxy's name":           {"", reads + "p, gw, billing, consume.group", proxiedCaller("bob"), false},
		"the name without the topic": {"", "p, bob, other, consume\np, bob, billing, consume.group", bob, false},
		"a pattern of actions":       {anyAction, "p, bob, *, consume*\np, bob, *, *\np, ann, *, consume.group", bob, false},
		"what is not denied":         {unlessDenied, "p, ann, *, consume.group, allow", bob, false},
		"a denied name":              {denyModel, "p, bob, *, consume, allow\np, bob, *, consume.group, allow\np, bob, billing, consume.group, deny", bob, false},
		"a name beside a denied one": {denyModel, "p, bob, *, consume, allow\np, bob, *, consume.group, allow\np, bob, risk, consume.group, deny", bob, true},
		"the topic's administrator":  {"", reads + "p, bob, orders, admin", Caller{Role: admin, Name: "bob"}, true},
		"another's administrator":    {"", reads + "p, bob, billing, admin", Caller{Role: admin, Name: "bob"}, false},
		"admin without its role":     {"", reads + "p, bob, *, admin", bob, false},
		"a manager":                  {"", reads + "p, bob, *, manage\np, gw, *, manage", proxiedCaller("bob"), false},
	} {
		err := tryConsumer(withNames(t, NamesEnforce, tc.model, tc.policy), tc.caller, "/log.v1.Topics/Commit", "orders:1", "billing")
		require.Equal(t, tc.want, err == nil, "%s: %v", name, err)
	}
	manager := withNames(t, NamesEnforce, "", reads+"p, bob, orders, manage\np, gw, *, manage")
	require.NoError(t, tryConsumer(manager, proxiedCaller("bob"), "/log.v1.Jobs/List", "orders", "billing"), "an erasure lists the jobs of every queue")

	withoutPolicy := call(t)(Open(Options{ConsumerNames: NamesEnforce}))
	require.NoError(t, tryConsumer(withoutPolicy, bob, "/log.v1.Topics/Commit", "orders", "billing"))
}

func call(t *testing.T) func(*Authorizer, error) *Authorizer {
	return func(a *Authorizer, err error) *Authorizer {
		t.Helper()
		require.NoError(t, err)
		return a
	}
}

func TestWarnListsEachMissingRuleUntilThePolicyHasIt(t *testing.T) {
	const reads = "p, gw, *, impersonate\np, bob, *, consume\np, bob*, *, consume\n"
	dir := t.TempDir()
	f := Files{Policy: filepath.Join(dir, "policy.csv")}
	require.NoError(t, os.WriteFile(f.Policy, []byte(reads), 0o600))
	log := new(testutil.Log)
	a := call(t)(Open(Options{Files: f, ConsumerNames: NamesWarn, Logger: hclog.New(&hclog.LoggerOptions{Output: log})}))
	use := func(principal, name string) {
		require.NoError(t, tryConsumer(a, proxiedCaller(principal), "/log.v1.Topics/Commit", "orders", name))
	}
	use("bob", "nightly")
	use("bob", "billing")
	use("bob", "billing")
	use("bob*", "billing")
	const unsafe = `# no rule is safe for the principal "bob*", which uses the name billing`
	require.Equal(t, []string{unsafe, "p, bob, billing, consume.group", "p, bob, nightly, consume.group"}, a.MissingRules())
	require.Len(t, log.With("a rule is missing", "p, bob, billing, consume.group"), 1)

	require.NoError(t, os.WriteFile(f.Policy, []byte(reads+"p, bob, bill*, consume.group"), 0o600))
	require.NoError(t, a.Reload())
	require.Equal(t, []string{"p, bob, nightly, consume.group"}, a.MissingRules(), "bob has claimed billing, so others are refused")

	for i := range 2 * maxMissing {
		use("bob", fmt.Sprint("random", i))
	}
	require.Len(t, a.MissingRules(), maxMissing)
	require.Less(t, len(log.With("a rule is missing")), maxMissing+100)
}

// lesser has the actions that grant a strict part of an action.
var lesser = map[string][]Action{"consume": slices.Concat(consumeParts, usesGroups), "produce": usesTransactions, "impersonate": {ImpersonateAs}}

func TestNoAdvisedRuleCanBeLeftOutOrWeakened(t *testing.T) {
	callers := []Caller{proxiedCaller("bob"), {Role: client, Name: "bob"}, {Role: admin, Name: "bob"}, {Role: storage, Name: "bob"}}
	tried := map[string]bool{}
	for _, method := range slices.Sorted(maps.Keys(rules)) {
		r := rules[method]
		kind := fmt.Sprint(r, needsManage(method, r))
		for _, c := range callers {
			if tried[kind] || !slices.Contains(r.roles, c.Role) {
				continue
			}
			try := func(a *Authorizer) error {
				g, err := a.Check(c, method)
				if denied, ok := err.(*DeniedError); ok { //nolint:errorlint // Check returns it unwrapped
					return denied.Narrow("jobs", "jobs", "jobs")
				}
				if r.object == anyTopic {
					_, err = a.CheckTopic(g, "jobs")
				}
				return err
			}
			advised := strings.Split(followAdvice(t, "", "", try), "\n")[1:]
			for i, line := range advised {
				object, action, _ := strings.Cut(strings.SplitN(line, ", ", 3)[2], ", ")
				require.True(t, object != everything || r.object == everything, "%s: %s", method, line)
				replacements := []string{""}
				for _, part := range lesser[action] {
					replacements = append(replacements, strings.TrimSuffix(line, action)+part.String())
				}
				for _, weaker := range replacements {
					policy := slices.Clone(advised)
					policy[i] = weaker
					err := try(authorizerOf(t, "", "p, other, *, join\n"+strings.Join(policy, "\n")))
					require.Error(t, err, "%s: %q would do in place of %q", method, weaker, line)
				}
			}
		}
		tried[kind] = true
	}
}

func TestTheDigestCoversWhatDecides(t *testing.T) {
	const rules = "p, ann, orders, consume\np, team, *, produce\ng, bob, team\ng, eve, team\n"
	digest := func(names ConsumerNames, model, policy string) string {
		return withNames(t, names, model, policy).Digest()
	}
	base := digest(NamesOff, "", rules)
	require.Equal(t, "f62acf5b0789", base, "nodes of different versions compare their digests")
	require.Equal(t, "none", ByRole().Digest())

	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		lines := strings.Split(rules+"# a comment\np,ann ,\"orders\",  consume,,", "\n")
		random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
		require.Equal(t, base, digest("", "", strings.Join(lines, "\r\n")))
	}
	require.Equal(t, base, digest(NamesOff, "# a copy\n"+strings.ReplaceAll(DefaultModel, " && ", "&&"), rules))

	const allow, deny = "p, ann, *, consume, allow\n", "p, ann, *, consume, deny\n"
	require.Equal(t, digest(NamesOff, denyModel, allow+deny), digest(NamesOff, denyModel, deny+allow))
	firstWins := strings.Replace(denyModel, "some(where (p.eft == allow)) && !some(where (p.eft == deny))", "priority(p.eft) || deny", 1)
	all := []string{
		base, digest(NamesWarn, "", rules), digest(NamesEnforce, "", rules), digest(NamesOff, initModel, rules),
		digest(NamesOff, "", rules+"p, ann, orders, produce"), digest(NamesOff, "", rules+"g, ann, team"),
		digest(NamesOff, "", strings.Replace(rules, "ann, orders", "anno, rders", 1)),
		digest(NamesOff, denyModel, allow+deny), digest(NamesOff, firstWins, allow+deny), digest(NamesOff, firstWins, deny+allow),
		digest(NamesOff, strings.TrimSpace(DefaultModel)+` || r.sub == "a b"`, rules), digest(NamesOff, strings.TrimSpace(DefaultModel)+` || r.sub == "ab"`, rules),
	}
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(all))), len(all))
}

func TestEveryActionCanBeAskedAbout(t *testing.T) {
	for index, name := range actionNames {
		action := Action(index)
		if action == Impersonate || action == ImpersonateAs {
			continue
		}
		q := Question{Principal: "bob", Action: name, Object: "jobs"}
		want := "\np, bob, jobs, " + name
		switch action {
		case Join:
			q.Object = everything
			want = "\np, bob, *, join"
		case Manage:
			q.Via = "gw"
			want = "\np, gw, bob, impersonate.as" + want + "\np, gw, jobs, manage"
		default:
		}
		require.Equal(t, want, followAdvice(t, "", "", func(a *Authorizer) error {
			answer, err := a.Ask(q)
			require.NoError(t, err)
			if answer.Allowed {
				return nil
			}
			return fmt.Errorf("%s", answer.Why)
		}))
	}
}

func TestACachedNameDoesNotAllocate(t *testing.T) {
	for _, names := range []ConsumerNames{NamesOff, NamesWarn, NamesEnforce} {
		a := withNames(t, names, initModel, "p, bob, orders, consume\np, bob, billing, consume.group")
		require.Zero(t, testing.AllocsPerRun(10, func() {
			_ = tryConsumer(a, Caller{Role: client, Name: "bob"}, "/log.v1.Topics/Ack", "orders", "billing")
		}), names)
	}
}
