package authz

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/casbin/casbin/v3"
	"github.com/casbin/casbin/v3/model"
	"github.com/casbin/casbin/v3/persist"

	"github.com/logd-io/logd/internal/base/files"
)

// Files names the casbin model and the policy. An empty Model stands for DefaultModel.
type Files struct {
	Model, Policy string
	Workloads     string // the cluster whose enrolled sidecars the rules are checked against, if any
}

// DefaultModel is the model of the book "Distributed Services with Go", extended by groups and
// patterns. With the line `g, alice, writers` in the policy, rules for writers also apply to alice. A
// rule for `orders.*` applies to all topics whose names begin with "orders.".
//
// The built-in model is this text, and also has patterns of principals (patterns.go). The text is a part of the policy's
// digest, so it must not change.
const DefaultModel = `[request_definition]
r = sub, obj, act

[policy_definition]
p = sub, obj, act

[role_definition]
g = _, _

[policy_effect]
e = some(where (p.eft == allow))

[matchers]
m = g(r.sub, p.sub) && keyMatch(r.obj, p.obj) && r.act == p.act
`

// maxFileBytes is the largest file that is read, in bytes.
const maxFileBytes = 16 << 20

// FileError reports a file that cannot be used. Line is 0 if the error is about the whole file.
type FileError struct {
	Path string
	Line int
	Err  error
}

func (e *FileError) Error() string {
	if e.Line > 0 {
		return fmt.Sprintf("%s:%d: %v", e.Path, e.Line, e.Err)
	}
	return fmt.Sprintf("%s: %v", e.Path, e.Err)
}

func (e *FileError) Unwrap() error { return e.Err }

// Verify returns a *FileError if the files could not be put in force.
func Verify(f Files) error {
	src, err := f.read()
	if err != nil {
		return err
	}
	_, err = f.compile(src)
	return err
}

// sources is the content of the files. They are read once, so that the text that was compared is
// also the text that is loaded.
type sources struct{ model, policy, err string }

func (f Files) read() (src sources, err error) {
	if f.Model != "" {
		src.model, err = readFile(f.Model)
		if err != nil {
			return sources{err: err.Error()}, err
		}
	}
	src.policy, err = readFile(f.Policy)
	if err != nil {
		return sources{err: err.Error()}, err
	}
	return src, nil
}

func readFile(path string) (string, error) {
	b, err := files.ReadText(path, maxFileBytes)
	if err != nil {
		return "", &FileError{Path: path, Err: files.Cause(err)}
	}
	return string(b), nil
}

// compile makes a policy from the content of the files.
func (f Files) compile(src sources) (*policy, error) {
	p, err := f.compileRules(src)
	if err != nil {
		return nil, err
	}
	p.takesPlainRules = f.Model == "" || f.takesPlainRules(p, src.model)
	return p, nil
}

func (f Files) compileRules(src sources) (p *policy, err error) {
	errPath := f.Policy
	defer func() {
		if r := recover(); r != nil { // casbin slices its input unchecked, so a malformed file can make it panic
			p = nil
			err = &FileError{Path: errPath, Err: fmt.Errorf("casbin cannot read it: %v", r)}
		}
	}()
	text := DefaultModel
	if f.Model != "" {
		text = src.model
		errPath = f.Model
	}
	m, err := model.NewModelFromString(text)
	if err != nil {
		return nil, &FileError{Path: errPath, Err: err}
	}
	errPath = f.Policy
	if err := f.loadRules(m, src.policy); err != nil {
		return nil, err
	}
	if f.Model != "" {
		errPath = f.Model
	}
	digest := digestOf(m) // newPolicy adds to the model
	subjects := subjectsOf(m)
	managers := managersModel(m)
	owners := spelledModel(m, Group)
	p, err = f.newPolicy(m)
	if err == nil && managers != nil {
		p.managers, err = f.newPolicy(managers)
	}
	if err == nil && owners != nil {
		p.claims, err = f.compileClaims(owners, subjects)
	}
	if err == nil && owners != nil {
		p.owners, err = f.newPolicy(owners)
	}
	if err != nil {
		first, _, _ := strings.Cut(err.Error(), "\n") // after a panic in casbin, the other lines are a stack
		return nil, &FileError{Path: errPath, Err: errors.New(first)}
	}
	p.digest = digest
	return p, nil
}

// newPolicy returns the policy for a model with its rules.
func (f Files) newPolicy(m model.Model) (*policy, error) {
	e, err := casbin.NewEnforcer(m)
	if err == nil {
		err = e.BuildRoleLinks()
	}
	if err == nil {
		// Some errors in the matcher appear only when it is used.
		_, err = e.Enforce("nobody", everything, Produce.String())
	}
	if err != nil {
		return nil, err
	}
	p := &policy{enforcer: e, onError: func(error) {}}
	p.canDeny = canDeny(m)
	p.anyMatcher = anyTopicMatcher(m)
	p.parts = namedParts(m)
	p.hasNarrowRules = slices.ContainsFunc(m["p"]["p"].Policy, func(rule []string) bool { return isNarrowRule(m, rule) })
	if f.Model == "" {
		p.index = index(m)
		p.patterns = patternsOf(subjectsOf(m))
	} else if p.hasNarrowRules {
		addNarrowMatcher(e)
	}
	return p, nil
}

// index returns the rights that the rules of a policy under DefaultModel give to each principal
// or group by name.
func index(m model.Model) map[string][]right {
	byPrincipal := make(map[string][]right)
	for _, rule := range m["p"]["p"].Policy {
		for a, name := range actionNames {
			if rule[2] == name {
				byPrincipal[rule[0]] = append(byPrincipal[rule[0]], right{rule[1], Action(a)})
			}
		}
	}
	return byPrincipal
}

// loadRules adds the lines of the policy to a model. It refuses a policy without rules: that would
// refuse everything, and is usually a file that is still being written.
func (f Files) loadRules(m model.Model, text string) error {
	lines := bufio.NewScanner(strings.NewReader(text))
	lines.Buffer(nil, maxFileBytes+1)
	lint := newLinter(m, f)
	found := false
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if n == 1 && strings.HasPrefix(line, "sep=") {
			continue // a spreadsheet declares its separator
		}
		fields, err := fieldsOf(line)
		if err == nil && len(fields) > 0 {
			fields, err = trimPadding(m, fields)
		}
		if err == nil && len(fields) > 0 {
			found = found || strings.HasPrefix(fields[0], "p")
			if err = lint.check(fields); err == nil {
				err = persist.LoadPolicyArray(fields, m)
			}
		}
		if err != nil {
			return &FileError{f.Policy, n, err}
		}
	}
	if err := lines.Err(); err != nil {
		return &FileError{Path: f.Policy, Err: err}
	}
	if !found {
		return &FileError{Path: f.Policy, Err: errors.New("it has no rule (p, principal, *, action), and would refuse every call")}
	}
	return nil
}

// trimPadding returns the fields of a rule without the empty ones at the end, which a spreadsheet adds
// to make all lines equally long.
func trimPadding(m model.Model, fields []string) ([]string, error) {
	kind := m[fields[0][:1]][fields[0]]
	if kind == nil {
		return nil, fmt.Errorf("%q: a line begins with p for a rule, or with g for a role", fields[0])
	}
	for len(fields)-1 > len(kind.Tokens) && fields[len(fields)-1] == "" {
		fields = fields[:len(fields)-1]
	}
	return fields, nil
}

// commentWithin finds a comment behind the text of a field.
var commentWithin = regexp.MustCompile(`\s#`)

// fieldsOf splits a line as casbin's file adapter does. It returns no fields for blank lines and
// comments. It also accepts the semicolons, tabs and quoted comments of spreadsheets.
func fieldsOf(line string) ([]string, error) {
	if line == "" || strings.HasPrefix(line, "#") {
		return nil, nil
	}
	r := csv.NewReader(strings.NewReader(line))
	r.Comment = '#'
	r.TrimLeadingSpace = true
	if i := strings.IndexAny(line, ",;\t"); i > 0 {
		r.Comma = rune(line[i])
	}
	fields, err := r.Read()
	hasComment := false
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i]) // people align columns with spaces, also before the comma
		_, at := r.FieldPos(i)
		isQuoted := strings.HasPrefix(line[at-1:], `"`)
		// A principal may begin with #, and may have one within, as in ann#EXT#@example.org.
		hasComment = hasComment || !isQuoted && (commentWithin.MatchString(fields[i]) || i > 2 && strings.HasPrefix(fields[i], "#"))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%q: %w", line, err)
	case strings.HasPrefix(fields[0], "#"):
		return nil, nil
	case strings.Join(fields, "") == "":
		return nil, nil
	case hasComment:
		// Casbin takes it for a part of the rule. To skip it would put rules in force that older versions ignore.
		return nil, fmt.Errorf("%q: put the comment on a line of its own, or quote a name that has a #", line)
	case fields[0] == "":
		return nil, fmt.Errorf("%q: a line must begin with p or g", line)
	}
	return fields, nil
}
