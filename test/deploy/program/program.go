// Package program builds logd and logproxy and asks them which commands and flags they accept.
package program

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/logd-io/logd/internal/testutil/gobuild"
)

// Programs are logd and logproxy, built into a folder.
type Programs struct {
	dir string

	mu    sync.Mutex
	usage map[string]string // help texts by command, such as "logd agent"; guarded by mu
}

// Build builds both programs into dir, from the checkout that contains this module.
func Build(dir string) (*Programs, error) {
	if err := gobuild.Programs(dir, "-buildvcs=false"); err != nil {
		return nil, err
	}
	return In(dir), nil
}

// In returns the programs that have been built into dir.
func In(dir string) *Programs { return &Programs{dir: dir, usage: map[string]string{}} }

// Dir returns the programs' folder, for PATH.
func (p *Programs) Dir() string { return p.dir }

// Path returns the path of the program called name.
func (p *Programs) Path(name string) string { return filepath.Join(p.dir, name) }

var (
	option  = regexp.MustCompile(`(?m)^ {2}-([a-z-]+)(=\S+)?$`)
	command = regexp.MustCompile(`^[a-z-]+$`)
)

// Check validates a command line. The program must have the command, the command must have the flags, and each
// flag that takes a value must have one. Check returns the values by flag, and the remaining arguments.
func (p *Programs) Check(argv []string) (flags map[string][]string, rest []string, err error) {
	if len(argv) == 0 || argv[0] != "logd" && argv[0] != "logproxy" {
		return nil, nil, fmt.Errorf("%q: neither logd nor logproxy", argv)
	}
	words := 1
	for words < len(argv) && words < 4 && command.MatchString(argv[words]) {
		words++
	}
	usage := ""
	for ; words > 1 && usage == ""; words-- { // `logd tls cert create`, or `logd inspect list DIR`
		usage, err = p.help(argv[:words])
		if usage != "" {
			break
		}
	}
	if usage == "" {
		return nil, nil, fmt.Errorf("%q: there is no such command: %w", argv, err)
	}
	takesValue := map[string]bool{} // a flag of the command, and whether it has a value
	for _, m := range option.FindAllStringSubmatch(usage, -1) {
		takesValue[m[1]] = m[2] != ""
	}
	flags = map[string][]string{}
	for rest = argv[words:]; len(rest) > 0 && strings.HasPrefix(rest[0], "-"); rest = rest[1:] {
		name, value, given := strings.Cut(strings.TrimLeft(rest[0], "-"), "=")
		needsValue, known := takesValue[name]
		switch {
		case !known:
			return nil, nil, fmt.Errorf("%q: %s has no flag -%s", argv, strings.Join(argv[:words], " "), name)
		case needsValue && !given:
			if len(rest) == 1 {
				return nil, nil, fmt.Errorf("%q: -%s takes a value", argv, name)
			}
			value, rest = rest[1], rest[1:]
		}
		flags[name] = append(flags[name], value)
	}
	for _, r := range rest {
		if strings.HasPrefix(r, "-") {
			return nil, nil, fmt.Errorf("%q: %s comes too late to be a flag", argv, r)
		}
	}
	return flags, slices.Clone(rest), nil
}

// help returns the output of `program command -h`, or "" if there is no such command.
func (p *Programs) help(words []string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := strings.Join(words, " ")
	if usage, ok := p.usage[key]; ok {
		return usage, nil
	}
	out, err := exec.Command(p.Path(words[0]), append(slices.Clone(words[1:]), "-h")...).CombinedOutput()
	if !strings.HasPrefix(string(out), "Usage: "+key+" ") {
		return "", fmt.Errorf("%s -h: %w: %s", key, err, out)
	}
	p.usage[key] = string(out)
	return string(out), nil
}
