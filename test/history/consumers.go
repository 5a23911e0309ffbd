package history

import "slices"

// consumer names a cursor or a queue.
type consumer struct {
	topic, name string
	queue       bool
}

// input is what the history says about one record of a consumer. The numbers are indexes of events.
type input struct {
	takes       []int
	firstFinish int   // the Finish or Cancel that began first, or noEvent
	confirmed   int   // the one that was confirmed first, or noEvent
	outputs     []int // the Finishes whose output is in the log
	// needsOutput is true if the client of the first Finish for exactly this record sent an output.
	needsOutput bool

	// Only jobs have the following.

	acks        []int // Extend, Retry, Release, GiveUp
	redrives    []int
	letters     int  // how many dead letters it has
	isCancelled bool // a Cancel may have finished it
}

// checkConsumers checks the rules for cursors and queues.
func (a *crossTopicChecker) checkConsumers() {
	events := map[consumer][]int{}
	for i := range a.h.Events {
		if e := &a.h.Events[i]; e.Op >= Take {
			name := consumer{e.Topic, e.Consumer, e.Queue}
			events[name] = append(events[name], i)
		}
	}
	appended := a.appendedBatches()
	for name := range events {
		inputs := a.inputsOf(a.topics[name.topic].log, events[name], appended)
		for idx := len(inputs) - 1; idx > 0 && !name.queue; idx-- { // a cursor finishes the earlier records too
			a.noteFinish(&inputs[idx-1], inputs[idx].firstFinish)
			a.noteFinish(&inputs[idx-1], inputs[idx].confirmed)
		}
		for idx := range inputs {
			a.checkInput(name, inputs, idx)
		}
		if name.queue {
			a.checkQueue(a.topics[name.topic], events[name], inputs)
		}
	}
}

// inputsOf sorts the events of a consumer by their records' indexes in the log. The rule Unseen reports other records.
func (a *crossTopicChecker) inputsOf(log *Log, events []int, appended map[int32]bool) []input {
	inputs := slices.Repeat([]input{{firstFinish: noEvent, confirmed: noEvent}}, len(log.Records))
	for _, isLetter := range []bool{true, false} { // letters decide what other events mean
		for _, i := range events {
			e := &a.h.Events[i]
			if isLetter != (e.Op == Letter) {
				continue
			}
			for offset := max(e.Offset, log.Base); offset < min(max(e.Next, e.Offset+1), log.Next()); offset++ {
				a.note(&inputs[offset-log.Base], i, appended[e.Batch])
			}
		}
	}
	return inputs
}

// note adds event i to an input.
func (a *crossTopicChecker) note(in *input, i int, hasOutput bool) {
	switch e := &a.h.Events[i]; e.Op {
	case Take:
		a.Taken++
		in.takes = append(in.takes, i)
	case Finish:
		a.noteFinish(in, i)
		if in.firstFinish == i {
			in.needsOutput = e.Batch != 0
		}
		if hasOutput {
			a.Outputs++
			in.outputs = append(in.outputs, i)
		}
	case Cancel:
		a.noteFinish(in, i)
		in.isCancelled = true
	case Extend, Retry, Release, GiveUp:
		in.acks = append(in.acks, i)
	case Redrive, RedriveDead:
		if e.Op == Redrive || in.letters > 0 {
			in.redrives = append(in.redrives, i)
		}
	case Letter:
		in.letters++
	default:
	}
}

// appendedBatches returns the numbers of the batches whose first record is in the log. Of the tries with one
// request id, only one counts.
func (a *crossTopicChecker) appendedBatches() map[int32]bool {
	first := map[int32]string{}
	appended := map[int32]bool{}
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

// noteFinish notes that the event with index i marks the input's record as done. It does nothing for noEvent.
func (a *crossTopicChecker) noteFinish(in *input, i int) {
	if i == noEvent {
		return
	}
	events := a.h.Events
	if in.firstFinish == noEvent || events[i].Start < events[in.firstFinish].Start {
		in.firstFinish = i
	}
	mayBeDead := in.letters > 0 && events[i].Queue && events[i].Job.SparesDead
	if events[i].Outcome == OK && !mayBeDead && (in.confirmed == noEvent || events[i].End < events[in.confirmed].End) {
		in.confirmed = i
	}
}

// checkInput checks one record of a consumer.
func (a *crossTopicChecker) checkInput(name consumer, inputs []input, idx int) {
	in, events := &inputs[idx], a.h.Events
	switch {
	case len(in.outputs) > 1:
		a.addViolation(ExactlyOnce, in.outputs, "one input has %d outputs", len(in.outputs))
	case in.isCancelled || in.letters > 0:
	case len(in.takes) == 0 || in.firstFinish == noEvent:
		a.addViolation(Skipped, in.takes, "no client of %s has handled record %d of %q", name.name, a.topics[name.topic].log.Base+uint64(idx), name.topic)
	case len(in.outputs) == 0 && in.needsOutput:
		a.addViolation(ExactlyOnce, []int{in.firstFinish}, "the input has no output")
	}
	for _, i := range in.takes {
		e := &events[i]
		if in.confirmed != noEvent && events[in.confirmed].End < e.Start {
			a.addViolation(Redelivered, []int{in.confirmed, i}, "a call got a record that was confirmed as done before")
		}
		if e.Asked != e.Offset {
			a.addViolation(Range, []int{i}, "the token is for record %d", e.Asked)
		}
		if idx > 0 && !name.queue && e.Stream == 0 {
			if firstFinish := inputs[idx-1].firstFinish; firstFinish == noEvent || events[firstFinish].Start > e.End {
				a.addViolation(Skipped, []int{i}, "the cursor has passed a record before a client had handled it")
			}
		}
	}
}
