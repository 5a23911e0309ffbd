package browser_test

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

//go:embed testdata/person.js
var personJS string

// person uses the console in a tab: by the labels of its controls, with mouse and keyboard.
type person struct {
	*tab
	api
}

// visit opens home and then a view of the console, if there is one.
func visit(t *testing.T, b context.Context, home, view string) person {
	t.Helper()
	p := person{open(t, b, home, size(1200, 720, false),
		// The tab counts as visible although others are open. A hidden one would not poll.
		command(emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}),
		command(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: personJS}),
	), api(home)}
	if view != "" {
		p.goTo(view)
	}
	return p
}

func (p person) goTo(view string) {
	p.t.Helper()
	eval[string](p.tab, fmt.Sprintf(`location.hash = %q`, "#/"+view))
	p.until(view, `person.isReady()`)
}

// sees waits for texts in the open dialog, or else on the page.
func (p person) sees(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		p.until(text, fmt.Sprintf(`person.text().includes(%q)`, text))
	}
}

// seesRows waits until the table has exactly these offsets, in this order.
func (p person) seesRows(offsets ...int) {
	p.t.Helper()
	p.until(fmt.Sprint("the rows ", offsets), fmt.Sprintf(`'[' + person.offsets().join(' ') + ']' === '%v'`, offsets))
}

func (p person) has(label string) bool {
	p.t.Helper()
	return eval[bool](p.tab, fmt.Sprintf(`Boolean(person.control(%q))`, label))
}

func (p person) waitFor(label string) {
	p.t.Helper()
	p.until("the control "+label, fmt.Sprintf(`Boolean(person.control(%q))`, label))
}

func (p person) click(labels ...string) {
	p.t.Helper()
	for _, label := range labels {
		for try := 0; try == 0 || !eval[bool](p.tab, `person.hit`); try++ {
			require.Less(p.t, try, 10, "something covers %q", label)
			p.waitFor(label)
			if at := eval[[]float64](p.tab, fmt.Sprintf(`person.aimAt(%q)`, label)); len(at) > 0 {
				p.until("a pause between two clicks", fmt.Sprintf(`!person.wouldDoubleClick(%f, %f)`, at[0], at[1]))
				p.run(chromedp.MouseClickXY(at[0], at[1]))
			}
		}
	}
}

// fill pastes text over the content of a field.
func (p person) fill(label, text string) {
	p.t.Helper()
	p.click(label)
	eval[bool](p.tab, `document.activeElement.select(); true`)
	p.run(command(input.InsertText, input.InsertTextParams{Text: text}))
}

// choose selects an option of a list.
func (p person) choose(label, option string) {
	p.t.Helper()
	p.waitFor(label)
	eval[bool](p.tab, fmt.Sprintf(`[...person.control(%q).options].find((o) => o.text === %q).selected = true`, label, option))
}

// enter fills a field and presses Enter.
func (p person) enter(label, text string) {
	p.t.Helper()
	p.fill(label, text)
	p.run(chromedp.KeyEvent(kb.Enter))
}

// tabTo presses Tab until a control has the focus, and then key.
func (p person) tabTo(label, key string) {
	p.t.Helper()
	p.waitFor(label)
	for n := 0; !eval[bool](p.tab, fmt.Sprintf(`document.activeElement === person.control(%q)`, label)); n++ {
		require.Less(p.t, n, 200, "the keyboard does not reach %q", label)
		p.run(chromedp.KeyEvent(kb.Tab))
	}
	require.NotEqual(p.t, "none", eval[string](p.tab, `getComputedStyle(document.activeElement).outlineStyle`), "the focus on %q", label)
	p.run(chromedp.KeyEvent(key))
}

// confirm opens a dialog and backs out, which must not change state. Then it opens it again and agrees.
func (p person) confirm(openDialog func(), state func() any, action string, texts ...string) {
	p.t.Helper()
	before := state()
	for _, backOut := range []func(){func() { p.click("Back") }, func() { p.run(chromedp.KeyEvent(kb.Escape)) }} {
		openDialog()
		p.waitFor(action)
		p.sees(texts...)
		backOut()
		p.until("no dialog", `!document.querySelector('dialog')`)
	}
	openDialog()
	p.waitFor(action)
	p.sees(texts...)
	require.Equal(p.t, before, state(), "backing out of %q", action)
	p.click(action)
	p.until("no dialog", `!document.querySelector('dialog')`)
}

// span returns the numbers from first to last, upwards or downwards.
func span(first, last int) []int {
	all := []int{first}
	for first != last {
		first += cmp.Compare(last, first)
		all = append(all, first)
	}
	return all
}
