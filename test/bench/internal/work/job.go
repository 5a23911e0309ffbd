package work

import "time"

// Action is what a job does.
type Action string

const (
	Stream    Action = "stream"     // one Producer writes the first values
	Produce   Action = "produce"    // callers write the first values, one for each call
	ReadOwned Action = "read-owned" // a new client reads the topic with Consume, again and again
	ReadLent  Action = "read-lent"  // the same with Visit
	GetStubs  Action = "get-stubs"  // callers read random keys with the generated stubs
	GetClient Action = "get-client" // the same with the Go client
)

// Job is one measurement's work for a worker.
//
// The driver and the worker exchange JSON. The driver sends a Job, and the worker prepares it and sends an empty Report.
// The driver then notes the CPU times, and sends an empty object. The worker runs the job, and sends its Report.
type Job struct {
	Action  Action
	Addr    string // of the proxy
	Topic   string
	Shape   Shape         // of the records; zero for reads by key
	Time    time.Duration // how long it runs; 0: a stream writes all Count records
	Count   int           // the most records that a stream writes, or how many records or keys the topic has
	Window  int           // of a stream; 0: the client's default
	Clients int           // each has a connection of its own, unless the job reads a stream
	Callers int           // they share the clients
	Profile string        // the file for a CPU profile; "": none
}

// Report is the result of a Job.
type Report struct {
	Records   int
	Elapsed   time.Duration
	Latencies []time.Duration // of each call; none for a stream
}
