package cli

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// foreignFlags maps options of kcat, rpk and Kafka's console tools to ours.
var foreignFlags = map[string]string{
	"b": "address", "brokers": "address", "bootstrap-server": "address",
	"t": "topic", "H": "header", "k": "record-key", "K": "key-separator", "D": "delimiter", "J": "format", "json": "format",
	"o": "from", "offset": "from", "from-beginning": "from",
	"c": "n", "num": "n", "max-messages": "n",
	"g": "cursor", "G": "cursor", "group": "cursor",
}

// argumentHint names the option that an unexpected argument probably belongs to.
func argumentHint(fs *flag.FlagSet, arg string) string {
	switch {
	case fs.Lookup("template") != nil && strings.ContainsAny(arg, "%{"):
		return "; to format the output, use -template"
	case fs.Lookup("topic") != nil && !IsSet(fs, "topic"):
		return "; to name a topic, write -topic " + ShellQuote(arg)
	}
	return ""
}

// explainFlag returns an error of fs.Parse with advice: which option was probably meant, or how
// to write its value.
func explainFlag(fs *flag.FlagSet, err error) error {
	if name, ok := strings.CutPrefix(err.Error(), "flag provided but not defined: -"); ok {
		if name != "" && '0' <= name[0] && name[0] <= '9' {
			return fmt.Errorf("%w; write -- before arguments that begin with a dash", err)
		}
		if isPartition := name == "p" || name == "partition"; isPartition && fs.Lookup("topic") != nil {
			return fmt.Errorf("%w; write the partition after the topic's name, like -topic orders:1", err)
		}
		var names []string
		fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
		closest := closestName(name, names)
		if slices.Contains(names, foreignFlags[name]) {
			closest = foreignFlags[name]
		}
		if closest != "" {
			return errors.New(err.Error() + ". Did you mean -" + closest + "?")
		}
		return err
	}
	const marker = " for flag -"
	message, ok := strings.CutSuffix(err.Error(), ": parse error")
	i := strings.LastIndex(message, marker)
	if !ok || i < 0 {
		return err
	}
	var value any
	if f := fs.Lookup(message[i+len(marker):]); f != nil {
		if g, ok := f.Value.(flag.Getter); ok {
			value = g.Get()
		}
	}
	advice := ""
	switch value.(type) {
	case uint, uint64:
		advice = "write a whole number, 0 or more"
	case int, int64:
		advice = "write a whole number"
	case float64:
		advice = "write a number"
	default:
		return err
	}
	return errors.New(message + ": " + advice)
}

// checkPaths refuses a flag whose path begins with ~, as the config package does for settings. A shell expands ~ only
// at the beginning of a word, so -out=~/x would create a directory named ~.
func checkPaths(fs *flag.FlagSet) (err error) {
	fs.VisitAll(func(f *flag.Flag) {
		kind, _ := flag.UnquoteUsage(f)
		if value := f.Value.String(); err == nil && strings.HasPrefix(value, "~") &&
			slices.Contains([]string{"file", "directory", "file|dir", "path"}, kind) {
			err = fmt.Errorf("-%s %q: only a shell expands ~, and not after a = or in quotes; write the whole path, or ./%s for a file with that name",
				f.Name, value, value)
		}
	})
	return err
}
