package admincmd

import (
	"context"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
)

// ReadStatus returns the status S of the process behind admin.
func ReadStatus[S any](ctx context.Context, admin *cli.AdminConnect) (st S, err error) {
	a, err := admin.Open()
	if err != nil {
		return st, err
	}
	err = a.Status(ctx, &st)
	return st, err
}

// ShowStatus asks the process behind admin for its status S. It prints the status as JSON, or calls show for people.
func ShowStatus[S any](ctx context.Context, env cli.Env, admin *cli.AdminConnect, format cli.Format, show func(cli.Env, S) error) error {
	st, err := ReadStatus[S](ctx, admin)
	if err != nil {
		return err
	}
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, st)
	}
	return show(env, st)
}

// StatusFacts returns the rows with which the status of every process begins. reasons say why it is not ready.
func StatusFacts(id, version string, ready bool, reasons []string) *cli.Rows {
	readiness := "yes"
	if !ready {
		readiness = "no: " + strings.Join(reasons, "; ")
	}
	facts := cli.NewRows("ID", id)
	facts.Add("Version", version)
	facts.Add("Ready", readiness)
	return facts
}
