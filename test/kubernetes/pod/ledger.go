package main

import (
	"encoding/json"
	"errors"
	"io"
	"time"
)

// outcome is the result of one produce.
type outcome struct {
	Value  string
	Offset uint64
	Waited time.Duration
	Failed bool // the record may be in the log or not
}

type counts struct {
	Acknowledged, Failed, Lost, Repeated int
	LongestWait                          time.Duration
}

// readLedger leaves out a last line that the producer is still writing.
func readLedger(r io.Reader) (ledger []outcome, _ error) {
	decoder := json.NewDecoder(r)
	for {
		var o outcome
		err := decoder.Decode(&o)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return ledger, nil
		}
		if err != nil {
			return nil, err
		}
		ledger = append(ledger, o)
	}
}

func compare(ledger []outcome, values map[uint64]string) (c counts) {
	for _, o := range ledger {
		if o.Failed {
			c.Failed++
			continue
		}
		c.Acknowledged++
		c.LongestWait = max(c.LongestWait, o.Waited)
		if values[o.Offset] != o.Value {
			c.Lost++
		}
	}
	distinct := map[string]bool{}
	for _, value := range values {
		distinct[value] = true
	}
	c.Repeated = len(values) - len(distinct)
	return c
}
