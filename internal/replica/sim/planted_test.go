package sim

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// TestSearch offers short simulations to test/crash/planted, which tries one seed after another until a planted bug
// shows. A seed fixes the faults but not the scheduling of goroutines, so no single seed is sure to expose a bug.
func TestSearch(t *testing.T) {
	if os.Getenv("LOGD_TEST_PLANTED") == "" {
		t.Skip("make test-planted runs it")
	}
	for name, opt := range map[string]simOptions{
		"faults":       {length: 30 * time.Second},
		"long":         {length: 6 * time.Minute},
		"consumers":    {length: 30 * time.Second, consumers: true},
		"switch":       {length: time.Second, oldLogs: true},
		"stalls":       {length: 30 * time.Second, consumers: true, stalls: true},
		"failovers":    {length: 30 * time.Second, consumers: true, failovers: true},
		"crowded":      {length: 20 * time.Second, consumers: true, crowded: true, gaps: true},
		"gaps":         {length: 20 * time.Second, consumers: true, gaps: true},
		"jumps":        {length: 20 * time.Second, consumers: true, packs: true, keys: true, gaps: true},
		"packs":        {length: 30 * time.Second, consumers: true, packs: true},
		"keys":         {length: 30 * time.Second, consumers: true, packs: true, keys: true},
		"bucket":       {length: 30 * time.Second, consumers: true, packs: true, bucket: true},
		"partitions":   {length: 30 * time.Second, packs: true, partitions: true},
		"compressed":   {length: 30 * time.Second, consumers: true, packs: true, keys: true, compression: true},
		"transactions": {length: 30 * time.Second, packs: true, transactions: true},
		"rollbacks":    {length: time.Minute, rollbacks: true},
	} {
		for opt.seed = 1; opt.seed <= 100; opt.seed++ {
			t.Run(fmt.Sprint(name, "/", opt.seed), func(t *testing.T) {
				if res := simulate(t, opt); res.found != nil {
					t.Fatal(res.report(opt.seed))
				}
			})
		}
	}
}
