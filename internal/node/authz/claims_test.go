package authz

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// claimsModel is a random policy, with the manual's rules about names written out for a fixed set of principals.
type claimsModel struct {
	rules [][3]string // subject, object, action
	teams map[string]string
}

var (
	modelPrincipals = []string{"sso:ann", "sso:bob", "sso:other", "eve", "joe"} // no rule names sso:other
	modelTopics     = []string{"orders", "mail"}
	modelNames      = []string{"billing", "billing-eu", "risk"}
)

func fits(name, pattern string) bool {
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	return name == pattern || isPrefix && strings.HasPrefix(name, prefix)
}

func newClaimsModel(random *rand.Rand) claimsModel {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	m := claimsModel{teams: map[string]string{"eve": pick("red", "blue"), "sso:ann": pick("red", "blue")}}
	for range 6 {
		subject := func() string { return pick("sso:ann", "sso:bob", "sso:*", "eve", "joe", "red", "blue") }
		m.rules = append(m.rules, [3]string{subject(), pick("orders", "mail", "*"), "consume"})
		if random.IntN(6) == 0 {
			m.rules = append(m.rules, [3]string{subject(), pick("orders", "mail"), "manage"})
		}
		if random.IntN(3) == 0 {
			m.rules = append(m.rules, [3]string{subject(), pick("billing", "billing*", "risk", "*"), "consume.group"})
		}
	}
	return m
}

func (m claimsModel) String() string {
	text := "p, gw, *, impersonate\np, gw, *, manage\n"
	for _, r := range m.rules {
		text += "p, " + strings.Join(r[:], ", ") + "\n"
	}
	for member, team := range m.teams {
		text += "g, " + member + ", " + team + "\n"
	}
	return text
}

// objects returns those of the principal's rules with the action that cover a name.
func (m claimsModel) objects(principal, name, action string) (objects []string) {
	for _, r := range m.rules {
		if (fits(principal, r[0]) || m.teams[principal] == r[0]) && fits(name, r[1]) && r[2] == action {
			objects = append(objects, r[1])
		}
	}
	return objects
}

// isClosed says whether others have claimed the name on one of the topics, and the principal has no rule for it.
func (m claimsModel) isClosed(principal, name string, topics ...string) bool {
	// A team without members still has its names.
	isClaimed := slices.ContainsFunc(append([]string{"red", "blue"}, modelPrincipals...), func(holder string) bool {
		return slices.ContainsFunc(m.objects(holder, name, "consume.group"), func(o string) bool { return o != "*" }) &&
			slices.ContainsFunc(topics, func(topic string) bool { return m.objects(holder, topic, "consume") != nil })
	})
	return isClaimed && m.objects(principal, name, "consume.group") == nil
}

func TestOnlyAClaimantMovesAClaimedName(t *testing.T) {
	closed := 0
	for seed := range uint64(40) {
		m := newClaimsModel(rand.New(rand.NewPCG(seed, 0)))
		a := authorizerOf(t, initModel, m.String())
		for _, principal := range modelPrincipals {
			for _, name := range modelNames {
				require.False(t, m.isClosed(principal, name, modelTopics...) && tryGroup(a, principal, "CommitOffsets", name) == nil,
					"a stranger has moved a claimed name: %s uses the group %s under\n%s", principal, name, m)
				for _, topic := range modelTopics {
					if m.objects(principal, topic, "consume") == nil {
						continue
					}
					err := tryConsumer(a, proxiedCaller(principal), "/log.v1.Topics/Commit", topic, name)
					if !m.isClosed(principal, name, topic) {
						require.NoError(t, err, "under\n%s", m)
						continue
					}
					closed++
					isManager := m.objects(principal, topic, "manage") != nil
					rewind := tryConsumer(a, proxiedCaller(principal), "/log.v1.Topics/RewindCursor", topic, name)
					require.Equal(t, isManager, rewind == nil, "a stranger has moved a claimed name, or a manager cannot: %v under\n%s", rewind, m)
					require.ErrorContains(t, err, fmt.Sprintf("add p, %s, %s, consume.group", principal, name),
						"a stranger has moved a claimed name: topic %s under\n%s", topic, m)
				}
			}
		}
	}
	require.Greater(t, closed, 20)
}

func tryGroup(a *Authorizer, principal, method, group string) error {
	g, err := a.Check(proxiedCaller(principal), "/node.v1.Kafka/"+method)
	if err == nil {
		_, err = a.CheckGroup(g, group)
	}
	return err
}

const shopClaimsBilling = "p, gw, *, impersonate\np, risk, *, consume\np, shop, orders, consume\np, shop, billing, consume.group\n"

func TestWhatAClaimCovers(t *testing.T) {
	byRegexp := strings.Replace(DefaultModel, "keyMatch(r.obj, p.obj)", `(p.obj == "*" || regexMatch(r.obj, p.obj))`, 1)
	for _, a := range []*Authorizer{
		authorizerOf(t, "", shopClaimsBilling+"p, root, *, admin\np, root, *, consume"),
		authorizerOf(t, byRegexp, strings.Replace(shopClaimsBilling, "billing", "^bil+ing$", 1)+"p, root, *, admin\np, root, *, consume"),
	} {
		try := func(method, topic, name string) error {
			return tryConsumer(a, proxiedCaller("risk"), "/log.v1."+method, topic, name)
		}
		require.ErrorContains(t, try("Topics/Commit", "orders:1", "billing"), "since the policy gives that name to others")
		require.Error(t, try("Topics/Commit", "orders.dead", "billing"))
		require.Error(t, tryGroup(a, "risk", "JoinGroup", "billing"))
		require.NoError(t, try("Topics/Commit", "mail", "billing"))
		require.NoError(t, try("Topics/Commit", "orders", "risk"))
		require.NoError(t, try("Jobs/List", "orders", "billing"))
		require.NoError(t, tryGroup(a, "risk", "FetchOffsets", "billing"))
		require.NoError(t, tryConsumer(a, Caller{Role: admin, Name: "root"}, "/log.v1.Topics/DeleteCursor", "orders", "billing"))
	}
}

func TestAManagerOverridesAClaimOnlyOnPurpose(t *testing.T) {
	a := authorizerOf(t, "", shopClaimsBilling+"p, gw, *, manage\np, risk, orders, manage")
	for method, isAllowed := range map[string]bool{
		"Topics/RewindCursor": true, "Topics/DeleteQueue": true, "Jobs/Purge": true, "Topics/Consume": false, "Topics/Commit": false, "Topics/Receive": false,
	} {
		require.Equal(t, isAllowed, tryConsumer(a, proxiedCaller("risk"), "/log.v1."+method, "orders", "billing") == nil, method)
	}
	require.NoError(t, tryGroup(a, "risk", "DeleteOffsets", "billing"))
	require.Error(t, tryGroup(a, "risk", "CommitOffsets", "billing"))
}

func TestAMigrationNamesTheClaims(t *testing.T) {
	f := Files{Policy: filepath.Join(t.TempDir(), "policy.csv")}
	require.NoError(t, os.WriteFile(f.Policy, []byte(shopClaimsBilling), 0o600))
	changed := call(t)(Open(Options{Files: f})).ChangedByMigration()
	require.Len(t, changed, 1)
	require.Contains(t, changed[0], `named "billing`)
	require.Empty(t, call(t)(Open(Options{Files: f, ConsumerNames: NamesEnforce})).ChangedByMigration())
	require.Empty(t, ByRole().ChangedByMigration())
}
