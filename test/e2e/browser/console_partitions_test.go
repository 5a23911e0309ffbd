package browser_test

import "testing"

func choosePartitions(t *testing.T, p person) {
	p.goTo("new-topic")
	p.fill("Name", "-views")
	p.fill("Partitions", "3")
	p.click("Create")
	p.sees("Choose a partition", "has 3 partitions")
	p.call(t, "POST", "topics/-views:2/records", `{"null_value":true,"empty_key":true,"headers":{"trace":{"null_value":true}}}`)
	p.click("-views:2")
	p.seesRows(0)
	p.sees("Offsets 0 to 0")
	p.choose("Partition", "Partition 0")
	eval[bool](p.tab, `person.control('Partition').dispatchEvent(new Event('change'))`)
	p.sees("-views:0", "Next offset 0")
	p.goTo("topics/-views:2/records/0")
	p.sees("empty", "trace: null")

	p.call(t, "POST", "topics/-views:2/cursors/eu:20billing/rewind?to=earliest")
	p.goTo("topics/-views/consumers")
	p.click("eu:20billing")
	p.sees("Age of the oldest")

	p.goTo("topics/-views:2/settings")
	p.fill("Partitions", "4")
	count := func() any {
		return p.field(t, "topics?prefix=-views", "topics").([]any)[0].(map[string]any)["partitions"]
	}
	p.confirm(func() { p.click("Save") }, count, "Change settings", "Partitions cannot be removed")
	p.forgive("409 (Conflict)") // PARTITIONED, at which the console offers the choice
}
