package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/cli"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// autopilotState is the health of the servers as the leader sees it.
type autopilotState struct {
	Healthy          bool           `json:"healthy"`
	FailureTolerance uint32         `json:"failure_tolerance"`
	Servers          []serverHealth `json:"servers"`
}

// serverHealth is the health of one server as the leader sees it.
type serverHealth struct {
	ID          string   `json:"id"`
	Voter       bool     `json:"voter"`
	Leader      bool     `json:"leader"`
	Gossip      string   `json:"gossip"`
	Healthy     bool     `json:"healthy"`
	Stable      float64  `json:"stable_seconds"`
	LastContact *float64 `json:"last_contact_seconds"` // null: it did not report
	LastIndex   uint64   `json:"last_index,omitempty"`
	LastTerm    uint64   `json:"last_term,omitempty"`
	Dead        float64  `json:"dead_seconds"` // 0: it is alive
}

func autopilotStateCommand() cli.Command {
	return cli.Command{
		Name:     "operator autopilot state",
		Synopsis: "Show which servers the leader considers healthy",
		Long: `Asks the leader what its autopilot knows: which servers are healthy and since when, how many
voters may fail, and which servers have been dead for how long. Autopilot promotes a healthy
non-voter, and removes a dead server when others can replace it.

You can give the address of any node, which names the leader. The command needs a
certificate of role admin.`,
		Examples: "operator autopilot state -address node1:8400",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				return showAutopilot(ctx, env, connect, *format)
			}
		},
	}
}

func showAutopilot(ctx context.Context, env cli.Env, connect *cli.Connect, format cli.Format) error {
	return onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		resp, err := leader.Stats(ctx, &nodev1.StatsRequest{})
		if err != nil {
			return err
		}
		if resp.GetAutopilot() == nil { // the node is no longer the leader, or has not checked the servers yet
			return fmt.Errorf("the leader has not checked the servers yet: %w", apierr.NotLeader{Term: view.GetTerm()})
		}
		st := newAutopilotState(resp.GetAutopilot())
		if format == cli.JSON {
			return cli.WriteJSON(env.Stdout, st)
		}
		_, err = fmt.Fprintf(env.Stdout, "Healthy: %t\nFailure tolerance: %d\n\n", st.Healthy, st.FailureTolerance)
		return errors.Join(err, st.rows().Write(env.Stdout))
	})
}

func newAutopilotState(a *nodev1.Autopilot) autopilotState {
	st := autopilotState{Healthy: a.GetHealthy(), FailureTolerance: a.GetFailureTolerance(), Servers: []serverHealth{}}
	for _, s := range a.GetServers() {
		h := serverHealth{
			ID: s.GetId(), Voter: s.GetVoter(), Leader: s.GetLeader(), Gossip: s.GetGossip(), Healthy: s.GetHealthy(),
			Stable: millis(s.GetStableMs()).Seconds(), LastIndex: s.GetLastIndex(), LastTerm: s.GetLastTerm(), Dead: millis(s.GetDeadMs()).Seconds(),
		}
		if ms := s.GetLastContactMs(); ms >= 0 {
			contact := millis(ms).Seconds()
			h.LastContact = &contact
		}
		st.Servers = append(st.Servers, h)
	}
	return st
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func (st autopilotState) rows() *cli.Rows {
	formatSeconds := func(seconds float64) string {
		return time.Duration(seconds * float64(time.Second)).Round(time.Millisecond).String()
	}
	rows := cli.NewRows("ID", "STATUS", "GOSSIP", "HEALTHY", "SINCE", "LAST CONTACT", "LAST INDEX", "DEAD FOR")
	for _, s := range st.Servers {
		status, contact, index, dead := "non-voter", "", any(nil), ""
		switch {
		case s.Leader:
			status = "leader"
		case s.Voter:
			status = "voter"
		}
		if s.LastContact != nil {
			contact = formatSeconds(*s.LastContact)
		}
		if s.LastIndex > 0 { // a server in the configuration has at least one entry
			index = s.LastIndex
		}
		if s.Dead > 0 {
			dead = formatSeconds(s.Dead)
		}
		rows.Add(s.ID, status, s.Gossip, s.Healthy, formatSeconds(s.Stable), contact, index, dead)
	}
	return rows
}
