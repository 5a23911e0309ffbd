package httpdoor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/recordjson"
	"github.com/logd-io/logd/pkg/apierr"
)

// params are the parameters of a request. A getter returns nil for an absent parameter, and records an invalid one in
// err. Once err is set, backend.call returns it and makes no call.
type params struct {
	url.Values
	known string // the names that the route takes, separated by spaces
	err   error  // the first mistake

	splicer splicer // shared by the request's valueForms
}

func (p *params) refuse(name, format string, args ...any) {
	if p.err == nil {
		p.err = apierr.Invalid{Field: name, Why: fmt.Sprintf(format, args...)}
	}
}

// takes reports whether the route has a parameter.
func (p *params) takes(name string) bool { return slices.Contains(strings.Fields(p.known), name) }

// add adds a parameter. It refuses an unknown one, which may be a misspelt condition such as expected_offset.
func (p *params) add(name string, values ...string) {
	switch {
	case !p.takes(name):
		p.refuse("", "unknown parameter %.40q; this route has %s", name, cmp.Or(strings.ReplaceAll(p.known, " ", ", "), "none"))
	case len(values) > 1 || p.Has(name):
		p.refuse(name, "is given more than once")
	default:
		p.Values[name] = values
	}
}

// param returns the parsed value of a parameter, or nil if it is absent. The want argument describes a valid value, for
// the error message.
func param[T any](p *params, name, want string, parse func(string) (T, error)) *T {
	if !p.Has(name) {
		return nil
	}
	v, err := parse(p.Get(name))
	if err != nil {
		p.refuse(name, "%.40q: write %s", p.Get(name), want)
	}
	return &v
}

func (p *params) number(name string) *uint64 {
	return param(p, name, "a whole number from 0 on", func(text string) (uint64, error) { return strconv.ParseUint(text, 10, 64) })
}

// count is like params.number, but caps the value to 32 bits. The service decides whether it is too large.
func (p *params) count(name string) *uint32 { return capTo32(p.number(name)) }

func capTo32(n *uint64) *uint32 {
	if n != nil {
		return new(uint32(min(*n, math.MaxUint32)))
	}
	return nil
}

func (p *params) flag(name string) *bool { return param(p, name, "true or false", strconv.ParseBool) }

// maxListItems is more receipts or offsets than any service takes.
const maxListItems = 1000

// numbers returns the items of a comma-separated list.
func (p *params) numbers(name string) []uint64 {
	return valueOr(param(p, name, "1 to 500 whole numbers, like 3,17", func(text string) (list []uint64, _ error) {
		for _, item := range strings.SplitN(text, ",", maxListItems) {
			n, err := strconv.ParseUint(strings.TrimSpace(item), 10, 64)
			if err != nil {
				return nil, err
			}
			list = append(list, n)
		}
		return list, nil
	}), nil)
}

// millis is like params.longMillis, but caps the value to 32 bits.
func (p *params) millis(name string) *uint32 { return capTo32(p.longMillis(name)) }

// longMillis returns a duration in milliseconds.
func (p *params) longMillis(name string) *uint64 {
	return param(p, name, "a duration like 20s or 500ms", func(text string) (uint64, error) {
		d, err := syntax.ParseDuration(text)
		// A negative duration would wrap around to a huge one.
		if d < 0 {
			return 0, strconv.ErrRange
		}
		return uint64(d.Milliseconds()), err
	})
}

// start returns the point at which reading begins. It parses the named parameter, or the fallback if the parameter is
// absent.
func (p *params) start(name, fallback string) syntax.Start {
	text := cmp.Or(p.Get(name), fallback)
	start, err := syntax.ParseStart(text, time.Now().UTC())
	if err != nil {
		p.refuse(name, "%.40q: %v", text, err)
	}
	return start
}

// time returns a time or an age, or the zero time if the parameter is absent.
func (p *params) time(name string) time.Time {
	if !p.Has(name) {
		return time.Time{}
	}
	t, err := syntax.ParseTimeOrAgo(p.Get(name), time.Now().UTC())
	if err != nil {
		p.refuse(name, "%.40q: %v", p.Get(name), err)
	}
	return t
}

// choice returns one of the given words, or "" if the parameter is absent.
func (p *params) choice(name string, words ...string) string {
	if p.Has(name) && !slices.Contains(words, p.Get(name)) {
		p.refuse(name, "%.40q: write %s", p.Get(name), strings.Join(words, " or "))
	}
	return p.Get(name)
}

func (p *params) valueForm() valueForm {
	return valueForm{asJSON: p.choice("values", "string", "json") == "json", preview: p.number("preview"), splicer: &p.splicer}
}

// lineForm is valueForm for a route that reads with_times.
func (p *params) lineForm() valueForm {
	f := p.valueForm()
	f.showsDue = true
	f.showsAppendTime = valueOr(p.flag("with_times"), false)
	return f
}

func (p *params) filter() scan.Filter {
	f := scan.Filter{TimeFrom: p.time("time_from"), TimeUntil: p.time("time_until")}
	for name, set := range map[string]func(string) error{"key": f.SetKey, "header": f.SetHeader, "text": f.SetText} {
		if !p.Has(name) {
			continue
		}
		if err := set(p.Get(name)); err != nil {
			p.refuse(name, "%v", err)
		}
	}
	return f
}

// valueOr returns *v, or the fallback if v is nil.
func valueOr[T any](v *T, fallback T) T {
	if v == nil {
		return fallback
	}
	return *v
}

// withBody wraps h for a route whose parameters may also be the fields of a JSON body.
func withBody(h handler) handler {
	return func(ctx context.Context, x *exchange) error {
		var fields map[string]json.RawMessage
		if err := x.readJSON(&fields); err != nil {
			return withHint(err, "give the parameters in the query, or as a JSON object")
		}
		x.params.addFields(fields)
		return h(ctx, x)
	}
}

// addFields adds the fields of a JSON body.
func (p *params) addFields(fields map[string]json.RawMessage) {
	for name, raw := range fields {
		var text string
		var list []string
		switch {
		case string(raw) == "null":
		case name == "key":
			key, err := recordjson.ParseScalar(raw)
			p.add(name, string(key))
			if err != nil {
				p.refuse(name, "%v", err)
			}
		case json.Unmarshal(raw, &text) == nil:
			p.add(name, text)
		case json.Unmarshal(raw, &list) == nil:
			p.add(name, strings.Join(list, ","))
		case name == "offsets" && raw[0] == '[':
			p.add(name, string(raw[1:len(raw)-1]))
		default:
			p.add(name, string(raw))
		}
	}
}

// seconds returns a duration, or nil if the parameter is absent. ifZero says what 0 means.
func (p *params) seconds(name, ifZero string) *uint64 {
	return param(p, name, "a duration in whole seconds like 7d or 12h, or 0 for "+ifZero, func(text string) (uint64, error) {
		age, err := syntax.ParseDuration(text)
		// Rounding down would shorten the period, or turn it into 0, which has its own meaning.
		if age < 0 || age%time.Second != 0 {
			return 0, strconv.ErrRange
		}
		return uint64(age / time.Second), err
	})
}
