package interop_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const postgresPort = "25132"

// postgres is a server with logical replication and the user shop.
type postgres struct {
	t        *testing.T
	host     string
	password string   // only TCP needs it
	psqlArgs []string // they name the socket in the server's folder
}

func (a *appTest) startPostgres() *postgres {
	t := a.t
	t.Helper()
	installed, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(t, err)
	require.NotEmpty(t, installed, "install Debian's package postgresql")
	programs := filepath.Dir(slices.Max(installed))

	dir, err := os.MkdirTemp("", "postgres-") // another user cannot enter TempDir
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, os.RemoveAll(dir)) })
	var asOwner []string
	if os.Geteuid() == 0 { // PostgreSQL does not run as root
		run(t, "", "chown", "nobody", dir)
		asOwner = strings.Fields("env -C / setpriv --reuid nobody --regid nogroup --clear-groups --pdeathsig keep")
	}
	initdb := slices.Concat(asOwner, []string{
		programs + "/initdb", "--no-sync", "--no-locale", "-E", "UTF8", "--auth-local=trust", "--auth-host=scram-sha-256", "-U", "shop", dir,
	})
	run(t, "", initdb[0], initdb[1:]...)

	db := &postgres{
		t:        t,
		host:     a.Host(110),
		password: rand.Text(),
		psqlArgs: []string{"-XqAt", "-v", "ON_ERROR_STOP=1", "-h", dir, "-p", postgresPort, "-U", "shop", "-d", "postgres"},
	}
	server := a.launch("postgres", slices.Concat(asOwner, []string{
		programs + "/postgres", "-c", "wal_level=logical", "-c", "fsync=off", "-h", db.host, "-p", postgresPort, "-k", dir, "-D", dir,
	})...)
	t.Cleanup(func() { a.stop(server, syscall.SIGQUIT) }) // a kill would leave its children
	a.await("PostgreSQL accepts connections", func() error { return exec.CommandContext(t.Context(), "psql", db.psqlArgs...).Run() })
	db.query(fmt.Sprintf("ALTER USER shop PASSWORD '%s'", db.password))
	return db
}

func (db *postgres) query(statements string) (rows string) {
	db.t.Helper()
	return run(db.t, statements, "psql", db.psqlArgs...)
}

// session returns the input of a psql that runs until the test ends.
func (db *postgres) session() io.Writer {
	db.t.Helper()
	psql := exec.Command("psql", db.psqlArgs...)
	psql.Stderr = db.t.Output()
	input, err := psql.StdinPipe()
	require.NoError(db.t, err)
	require.NoError(db.t, psql.Start())
	db.t.Cleanup(func() {
		input.Close()
		assert.NoError(db.t, psql.Wait())
	})
	return input
}
