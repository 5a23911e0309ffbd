package interop_test

import (
	"fmt"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

// checkFlink kills the job after a checkpoint has committed all inputs. The second job starts at those commits.
func checkFlink(a *appTest) {
	a.create("")
	out := a.create("-out")
	feed := a.feeder(func(i int) *kgo.Record { return kgo.StringRecord(fmt.Sprint("event ", i)) })
	for i, from := range []string{"earliest", "committed"} {
		job := a.launchJava("flink", "UpperCase", a.sidecars[i], topic(a.t), from, "AT_LEAST_ONCE")
		a.feedThroughFailover(out, feed)
		a.awaitCommits()
		a.stop(job, syscall.SIGKILL)
		out.requireValues(formatEach("EVENT %d", a.inputs))
	}
}
