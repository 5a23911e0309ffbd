package e2e_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

const (
	findInitdb    = "ls -v /usr/lib/postgresql/*/bin/initdb"
	outboxPsql    = `psql "$DATABASE_URL" -XqAt -v ON_ERROR_STOP=1`
	outboxRecords = "curl -sSf 'localhost:8410/v1/topics/orders/records?n=100000'"
)

func TestSystemRecipeOutbox(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	o := &outboxRecipe{recipeUser: newRecipeUser(t, findInitdb+"; python3 -c 'import psycopg'")}
	o.startPostgres()
	o.relay = o.follow("examples/outbox/README.md", "examples/outbox/schema.sql", "Run it", "Refused rows")
	o.awaitRelayed()
	o.checkCrashBeforeTheCommit()
	o.checkRefusedRows()
	o.checkTwoRelaysUnderKills()
}

type outboxRecipe struct {
	*recipeUser
	postgres, relay *harness.Process
}

// startPostgres starts a server that listens only on a socket in its own folder.
func (o *outboxRecipe) startPostgres() {
	dir, err := os.MkdirTemp("", "outbox-") // another user cannot enter TempDir
	require.NoError(o, err)
	o.Cleanup(func() { assert.NoError(o, os.RemoveAll(dir)) })
	prefix := strings.TrimSuffix(o.run(findInitdb+" | tail -n 1"), "initdb")
	if os.Geteuid() == 0 { // PostgreSQL does not run as root
		o.run("chown nobody " + dir)
		prefix = "env -C / setpriv --reuid nobody --regid nogroup --clear-groups --pdeathsig keep " + prefix
	}
	o.run(prefix + "initdb --no-sync --no-locale -E UTF8 -A trust -U shop " + dir)
	o.postgres = o.start(prefix + "postgres -c listen_addresses= -c fsync=off -k " + dir + " -D " + dir)
	o.Cleanup(o.abortPostgres)
	o.env = append(o.env, "DATABASE_URL=postgresql:///postgres?user=shop&host="+dir)
	o.awaitSQL("SELECT 1", "1")
}

// abortPostgres ends all processes of the server without a checkpoint, so its next start is a crash recovery.
func (o *outboxRecipe) abortPostgres() {
	require.NoError(o, o.postgres.Signal(syscall.SIGQUIT))
	_, err := o.postgres.Wait(context.WithoutCancel(o.ctx))
	require.NoError(o, err)
}

func (o *outboxRecipe) sql(query string) string {
	o.Helper()
	return o.run(outboxPsql + ` -c "` + query + `"`)
}

func (o *outboxRecipe) awaitSQL(query string, rows ...string) {
	o.Helper()
	o.await(outboxPsql+` -c "`+query+`"`, rows...)
}

func (o *outboxRecipe) awaitRelayed() {
	o.Helper()
	o.awaitSQL("SELECT count(*) FROM outbox WHERE topic = 'orders' AND error IS NULL", "0")
}

// values returns the values of a key's records, in order.
func (o *outboxRecipe) values(key string) []string {
	return strings.Fields(o.run(outboxRecords + ` | jq -r 'select((.key // "") == "` + key + `") | .value'`))
}

// session opens a connection, and returns a function that runs statements in it.
func (o *outboxRecipe) session() func(string) {
	cmd := o.command("exec " + outboxPsql)
	cmd.Stderr = o.Output()
	in, err := cmd.StdinPipe()
	require.NoError(o, err)
	out, err := cmd.StdoutPipe()
	require.NoError(o, err)
	require.NoError(o, cmd.Start())
	o.Cleanup(func() {
		in.Close()
		_ = cmd.Wait() // its server may have crashed
	})
	lines := bufio.NewScanner(out)
	return func(statements string) {
		fmt.Fprintln(in, statements+"; SELECT 'done';")
		require.True(o, lines.Scan(), statements)
	}
}

// insertRows returns a statement that inserts a row for each result of the SQL expression values.
func insertRows(key, values string) string {
	return fmt.Sprintf("INSERT INTO outbox (topic, key, value) SELECT 'orders', nullif('%s', ''), %s", key, values)
}

// A row with a lower id commits while the relay is between its append and its commit. If the relay then lives, it must
// not delete that row. If the relay and logd are killed, the retried batch differs at both ends.
func (o *outboxRecipe) checkCrashBeforeTheCommit() {
	late := o.session()
	for _, key := range []string{"lives", "killed"} {
		require.NoError(o, o.relay.Kill())
		late("BEGIN; " + insertRows(key, "'rolled-back'") + "; ROLLBACK")
		late("BEGIN; " + insertRows(key, "'late'"))
		o.sql(insertRows(key, "generate_series(1, 3)"))
		late("LOCK outbox IN SHARE MODE") // the relay can read, but not delete
		require.NoError(o, o.relay.Start())
		o.awaitSQL("SELECT count(*) FROM pg_locks WHERE relation = 'outbox'::regclass AND NOT granted", "1")
		require.Equal(o, []string{"1", "2", "3"}, o.values(key))
		if key == "killed" {
			o.crash(o.relay)
			o.crash(o.server)
		}
		late(insertRows(key, "'new'") + "; COMMIT")
		o.awaitRelayed()
		require.Equal(o, []string{"1", "2", "3", "late", "new"}, o.values(key))
	}
}

func (o *outboxRecipe) checkRefusedRows() {
	o.sql("INSERT INTO outbox (topic, value) VALUES ('another', 'stays')")
	o.sql(insertRows("", "unnest(ARRAY['before', repeat('x', 1100000), 'after😀'])"))
	usedID := o.run(outboxRecords + ` | jq -rs '.[0].headers["outbox-id"]'`)
	o.sql("INSERT INTO outbox (topic, value, request_id) VALUES ('orders', 'changed', '" + usedID + "'), ('orders', 'last', DEFAULT)")
	o.awaitRelayed()
	o.awaitSQL("SELECT topic, error FROM outbox ORDER BY id", "another|", "orders|…INVALID…", "orders|422…REQUEST_ID_REUSED…")
	o.sql("UPDATE outbox SET value = 'corrected', error = NULL WHERE error LIKE '%INVALID%'")
	o.awaitRelayed()
	require.Equal(o, []string{"before", "after😀", "last", "corrected"}, o.values(""))
}

func (o *outboxRecipe) checkTwoRelaysUnderKills() {
	const rows = 3000 // for each crash
	second := o.start(o.relay.Name)
	var want []string
	for _, victim := range []*harness.Process{o.relay, o.server, second, o.postgres} {
		first := len(want)
		for i := range rows {
			want = append(want, strconv.Itoa(first+i))
		}
		o.sql(insertRows("load", fmt.Sprintf("generate_series(%d, %d)", first, len(want)-1)))
		o.awaitSQL(fmt.Sprintf("SELECT count(*) < %d FROM outbox WHERE key = 'load'", rows), "t")
		if victim == o.postgres {
			o.abortPostgres()
			require.NoError(o, victim.Start())
		} else {
			o.crash(victim)
		}
	}
	o.awaitSQL("SELECT 1", "1")
	o.sql(insertRows("load", "'reconnected'"))
	want = append(want, "reconnected")
	o.awaitRelayed()
	require.Equal(o, want, o.values("load"))
}
