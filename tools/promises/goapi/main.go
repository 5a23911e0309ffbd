// Command goapi checks that the promised Go packages of a module are compatible with the last release.
//
//	goapi check <baseline> <promised package>...
//	goapi write <baseline> <promised package>...
//	goapi typecheck <package>...
//
// The module is that of the working directory. All exported names and signatures must stay, constants keep their values,
// and interfaces gain no methods. The types of an internal package count too, if a promised package exposes them. Where a
// signature names such a type, a promised package must have an alias for it, since an importer could not name it otherwise.
package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
)

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 2 && args[0] == "check":
		err = check(os.Stdout, args[1], args[2:])
	case len(args) > 2 && args[0] == "write":
		err = write(args[1], args[2:])
		if err == nil {
			err = check(os.Stdout, args[1], args[2:]) // a baseline is useless unless it matches its own source
		}
	case len(args) > 1 && args[0] == "typecheck":
		err = typeCheckSource(args[1:])
	default:
		fmt.Fprintln(os.Stderr, "usage: goapi check <baseline> <package>...\n       goapi write <baseline> <package>...\n       goapi typecheck <package>...")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "goapi:", err)
		os.Exit(1)
	}
}

// check compares the current packages with those of the baseline, and writes the breaking changes to out.
// The patterns select the promised packages.
func check(out io.Writer, file string, patterns []string) error {
	released, err := read(file)
	if err != nil {
		return err
	}
	selected, module, err := importable(patterns)
	if err != nil {
		return err
	}
	current, err := load(slices.AppendSeq(selected, maps.Keys(released)))
	if err != nil {
		return err
	}
	broken := append(compare(released, current), unnamed(module, current)...)
	for _, b := range broken {
		fmt.Fprintln(out, b)
	}
	if len(broken) > 0 {
		return errors.New("the changes break programs that import these packages")
	}
	return nil
}
