package authz

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/casbin/casbin/v3/constant"
	"github.com/casbin/casbin/v3/model"
)

// Nodes of different versions compare their digests. So the digest of the same files and settings must never change, and a
// new input may count only while it is set.

// noRules is the digest of an Authorizer that decides by role alone.
const noRules = "none"

// Digest returns 12 hex digits that stand for all that decides now: the model, the rules, ConsumerNames, the revocations
// and the protected topics. Two nodes with the same digest give the same answers. It returns "none" if roles decide alone.
func (a *Authorizer) Digest() string {
	inputs := a.current.Load().digestInputs()
	if len(inputs) == 0 {
		return noRules
	}
	sum := sha256.Sum256([]byte(strings.Join(inputs, "\n")))
	return fmt.Sprintf("%x", sum[:6])
}

// digestInputs returns a line for each thing that decides about calls. Add a line here for a new one.
func (v *version) digestInputs() (lines []string) {
	if v.policy != nil {
		lines = append(lines, "policy "+v.policy.digest, "consumer_names "+string(cmp.Or(v.names, NamesOff)))
	}
	if digest := v.bans.revoked.Digest(); digest != "" {
		lines = append(lines, "revoked "+digest)
	}
	if len(v.bans.protected) > 0 {
		lines = append(lines, "protect "+strings.Join(v.bans.protected, " "))
	}
	return lines
}

// unorderedEffects are the effects under which the order of rules does not matter. Under the others, the first match wins.
var unorderedEffects = []string{constant.AllowOverrideEffect, constant.DenyOverrideEffect, constant.AllowAndDenyEffect}

// modelWords finds the strings of a model's line, which may have spaces, and the text between its other spaces.
var modelWords = regexp.MustCompile(`"[^"]*"|'[^']*'|[^\s"']+`)

// digestOf returns the hash of a model with its rules. It goes by what casbin has parsed, so comments, spacing, line ends and
// repeated rules do not count.
func digestOf(m model.Model) string {
	hash := sha256.New()
	isOrdered := !slices.Contains(unorderedEffects, m["e"]["e"].Value)
	for _, section := range []string{"r", "p", "g", "e", "m"} {
		for _, key := range slices.Sorted(maps.Keys(m[section])) {
			kind := m[section][key]
			var rules []string
			for _, rule := range kind.Policy {
				rules = append(rules, fmt.Sprintf("%x", rule))
			}
			if section != "p" || !isOrdered {
				slices.Sort(rules)
			}
			fmt.Fprintf(hash, "%s=%s %s\n", key, strings.Join(modelWords.FindAllString(kind.Value, -1), ""), rules)
		}
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}
