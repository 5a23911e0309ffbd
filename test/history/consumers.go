package history

import "slices"

// consumer names a cursor or a queue.
type consumer struct {
	topic, name string
	queue       bool
}

// input is what the history says about one record of a consumer. The numbers are indexes of events.
type input struct {
	takes     []int
	said      int   // the Finish that began first, or noEvent
	confirmed int   // the Finish that was confirmed first, or noEvent
	outputs   []int // the Finishes whose output is in the log
	// needsOutput is true if the client of the first Finish for exactly this record sent an output.
	needsOutput bool
}

// consumers checks the rules for cursors and queues.
func (a *across) consumers() {
	appended := a.appendedBatches()
	all := map[consumer][]input{} // by place in the log
	for i := range a.h.Events {
		e := &a.h.Events[i]
		if e.Op != Take && e.Op != Finish {
			continue
		}
		c, name := a.topics[e.Topic], consumer{e.Topic, e.Consumer, e.Queue}
		_, place, ok := c.at(e.Offset)
		if !ok {
			continue // the rule Unseen reports this
		}
		if all[name] == nil {
			all[name] = slices.Repeat([]input{{said: noEvent, confirmed: noEvent}}, len(c.log.Records))
		}
		in := &all[name][place]
		if e.Op == Take {
			a.Taken++
			in.takes = append(in.takes, i)
			continue
		}
		if a.finish(in, i); in.said == i {
			in.needsOutput = e.Batch != 0
		}
		if appended[e.Batch] {
			a.Outputs++
			in.outputs = append(in.outputs, i)
		}
	}
	for name, inputs := range all {
		for place := len(inputs) - 1; place > 0 && !name.queue; place-- { // a cursor finishes the earlier records too
			a.finish(&inputs[place-1], inputs[place].said)
			a.finish(&inputs[place-1], inputs[place].confirmed)
		}
		for place := range inputs {
			a.input(name, inputs, place)
		}
	}
}

// appendedBatches returns the numbers of the batches whose first record is in the log. Of the tries with one
// request id, only one counts.
func (a *across) appendedBatches() map[int32]bool {
	first, appended := map[int32]string{}, map[int32]bool{}
	for i := len(a.h.Events) - 1; i >= 0; i-- {
		if e := &a.h.Events[i]; e.Op == Produce && e.Batch != 0 {
			first[e.Batch] = e.Topic
		}
	}
	for topic, c := range a.topics {
		for _, i := range c.owner {
			if i != noEvent && c.h.Events[i].Batch != 0 && first[c.h.Events[i].Batch] == topic {
				appended[c.h.Events[i].Batch] = true
			}
		}
	}
	return appended
}

// finish notes that the Finish event with index i marks the input's record as done. It does nothing for noEvent.
func (a *across) finish(in *input, i int) {
	if i == noEvent {
		return
	}
	events := a.h.Events
	if in.said == noEvent || events[i].Start < events[in.said].Start {
		in.said = i
	}
	if events[i].Outcome == OK && (in.confirmed == noEvent || events[i].End < events[in.confirmed].End) {
		in.confirmed = i
	}
}

// input checks one record of a consumer.
func (a *across) input(name consumer, inputs []input, place int) {
	in, events := &inputs[place], a.h.Events
	switch {
	case len(in.takes) == 0 || in.said == noEvent:
		a.broken(Skipped, in.takes, "no client of %s has handled record %d of %q", name.name, a.topics[name.topic].log.Base+uint64(place), name.topic)
	case len(in.outputs) > 1:
		a.broken(ExactlyOnce, in.outputs, "one input has %d outputs", len(in.outputs))
	case len(in.outputs) == 0 && in.needsOutput:
		a.broken(ExactlyOnce, []int{in.said}, "the input has no output")
	}
	for _, i := range in.takes {
		e := &events[i]
		if in.confirmed != noEvent && events[in.confirmed].End < e.Start {
			a.broken(Redelivered, []int{in.confirmed, i}, "a call got a record that was confirmed as done before")
		}
		if e.Asked != e.Offset {
			a.broken(Range, []int{i}, "the token is for record %d", e.Asked)
		}
		if place > 0 && !name.queue && e.Stream == 0 {
			if said := inputs[place-1].said; said == noEvent || events[said].Start > e.End {
				a.broken(Skipped, []int{i}, "the cursor has passed a record before a client had handled it")
			}
		}
	}
}
