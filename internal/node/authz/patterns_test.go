package authz_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
)

func TestAPatternThatWouldGrantMoreThanItSaysIsRefused(t *testing.T) {
	names := strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", "(g(r.sub, p.sub) || keyMatch(r.sub, p.sub))", 1)
	globs := strings.ReplaceAll(names, "keyMatch", "globMatch")
	for _, c := range []struct{ model, rule, wantErr string }{
		{names, "p, dlq, *.dead, consume", `"*.dead" would match as much as "*"`},
		{names, "p, bob, orders.*.eu, consume", `as much as "orders.*"`},
		{names, "p, *-reader, payroll, consume", `"*-reader" would match`},
		{names, "p, proxy/*, orders.*, consume", ""},
		{authz.DefaultModel, "p, *-reader, payroll, consume", ""},
		{globs, "p, *-reader, *.dead, consume", ""},
	} {
		err := authz.Verify(write(t, c.model, c.rule).Files)
		if c.wantErr == "" {
			require.NoError(t, err, c.rule)
		} else {
			require.ErrorContains(t, err, c.wantErr)
		}
	}
}
