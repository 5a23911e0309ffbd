package balance_test

import (
	"fmt"

	"github.com/logd-io/logd/pkg/balance"
)

// server is a candidate with its number of calls in flight.
type server struct {
	id    string
	calls int64
}

func (s server) ID() string      { return s.id }
func (s server) InFlight() int64 { return s.calls }

func Example() {
	policy, err := balance.ByName(balance.NameRoundRobin)
	if err != nil {
		fmt.Println(err)
		return
	}
	servers := []balance.Candidate{server{id: "a"}, server{id: "b"}, server{id: "c"}}
	picker := policy.Build(servers) // again whenever the servers change

	isDown := func(id string) bool { return id == "b" }
	picked := map[string]int{}
	for range 6 {
		if i, ok := picker.Pick("", isDown); ok {
			picked[servers[i].ID()]++
		}
	}
	fmt.Println(picked["a"] > 0, picked["b"] > 0, picked["c"] > 0)
	// Output: true false true
}
