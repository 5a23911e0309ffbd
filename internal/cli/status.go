package cli

import (
	"context"
	"strings"
)

// ReadStatus returns the status S of the process behind admin.
func ReadStatus[S any](ctx context.Context, admin *AdminConnect) (st S, err error) {
	a, err := admin.Open()
	if err != nil {
		return st, err
	}
	err = a.Status(ctx, &st)
	return st, err
}

// ShowStatus asks the process behind admin for its status S. It prints the status as JSON, or calls show for people.
func ShowStatus[S any](ctx context.Context, env Env, admin *AdminConnect, format Format, show func(Env, S) error) error {
	st, err := ReadStatus[S](ctx, admin)
	if err != nil {
		return err
	}
	if format == JSON {
		return WriteJSON(env.Stdout, st)
	}
	return show(env, st)
}

// StatusFacts returns the rows with which the status of every process begins. reasons say why it is not ready.
func StatusFacts(id, version string, ready bool, reasons []string) *Rows {
	answer := "yes"
	if !ready {
		answer = "no: " + strings.Join(reasons, "; ")
	}
	facts := NewRows("ID", id)
	facts.Add("Version", version)
	facts.Add("Ready", answer)
	return facts
}
