package cli

import (
	"context"
	"strings"
)

// ShowStatus asks the process behind admin for its status S. It prints the status as JSON, or calls show for people.
func ShowStatus[S any](ctx context.Context, env Env, admin *AdminConnect, format Format, show func(Env, S) error) error {
	a, err := admin.Open()
	if err != nil {
		return err
	}
	var st S
	if err := a.Status(ctx, &st); err != nil {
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
