package adminpage

import (
	"cmp"
)

// View is the content of the page. The template and the script of the page both show it.
type View struct {
	Program string   `json:"program"`
	Name    string   `json:"name"` // name of the process
	At      string   `json:"at"`   // the time of this state, for people
	Answers []Answer `json:"answers"`
	Self    Place    `json:"self"`
	Places  []Place  `json:"places"`
	Tables  []Table  `json:"tables"` // the first table is near the top
	Facts   []Fact   `json:"facts"`
}

// Tone says whether something is as it should be. The accompanying text always conveys the same, so that no
// information depends on colour.
type Tone string

// The tones. The empty tone is neutral.
const (
	Good Tone = "good"
	Warn Tone = "warn"
	Bad  Tone = "bad"
)

// Answer answers one of the few questions at the top of the page.
type Answer struct {
	Question string `json:"question"`
	Text     string `json:"text"`
	Why      string `json:"why"`
	Tone     Tone   `json:"tone"`
}

// Place is a process in the diagram of the cluster.
type Place struct {
	Key    string `json:"key"`
	Name   string `json:"name"`
	Role   string `json:"role"`
	State  string `json:"state"`
	Tone   Tone   `json:"tone"`
	Leader bool   `json:"leader"`
}

// Table is a table. Its rows may change, but not its columns.
type Table struct {
	ID      string   `json:"id"` // the id of the HTML element
	Caption string   `json:"caption"`
	Note    string   `json:"note"` // explains columns that are not obvious
	Columns []Column `json:"columns"`
	Rows    []Row    `json:"rows"`
	Empty   string   `json:"empty"` // shown if there is no row
}

// Column of a Table.
type Column struct {
	Name    string `json:"name"`
	Numeric bool   `json:"numeric"`
}

// Row of a Table. The first cell names it.
type Row struct {
	Key   string `json:"key"`
	Cells []Cell `json:"cells"`
}

// Cell of a Row.
type Cell struct {
	Text string `json:"text"`
	Tone Tone   `json:"tone"`
}

// Fact is a name and its value.
type Fact struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// OrDash returns s, or the dash that stands for an unknown value if s is empty.
func OrDash(s string) string { return cmp.Or(s, "–") }
