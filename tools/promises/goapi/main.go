// Command goapi checks that the Go packages promised to importers are compatible with the last release.
//
//	goapi check <baseline>
//	goapi write <baseline> <package>...
//	goapi typecheck <package>...
//
// The packages are those of the module in the working directory. Declarations in other packages of that
// module count too, if a promised package exposes them.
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
	case len(args) == 2 && args[0] == "check":
		err = check(os.Stdout, args[1])
	case len(args) > 2 && args[0] == "write":
		err = write(args[1], args[2:])
		if err == nil {
			err = check(os.Stdout, args[1]) // a baseline is useless unless it matches its own source
		}
	case len(args) > 1 && args[0] == "typecheck":
		err = typeCheckSource(args[1:])
	default:
		fmt.Fprintln(os.Stderr, "usage: goapi check <baseline>\n       goapi write <baseline> <package>...\n       goapi typecheck <package>...")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "goapi:", err)
		os.Exit(1)
	}
}

// check compares the current packages with those of the baseline, and writes the breaking changes to out.
func check(out io.Writer, file string) error {
	released, err := read(file)
	if err != nil {
		return err
	}
	current, _, err := load(slices.Sorted(maps.Keys(released)))
	if err != nil {
		return err
	}
	broken := compare(released, current)
	for _, b := range broken {
		fmt.Fprintln(out, b)
	}
	if len(broken) > 0 {
		return errors.New("the changes break programs that import these packages")
	}
	return nil
}
