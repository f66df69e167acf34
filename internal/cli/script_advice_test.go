package cli

import (
	"fmt"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// administrator acts on the cluster that the script's ASHLAR_CLUSTER names.
func administrator(ts *testscript.TestScript) *advice.Administrator {
	return &advice.Administrator{T: ts, Run: func(args ...string) (string, error) {
		out, errs, code := runProgram(ts, append([]string{"ashlar"}, args...))
		if code != 0 {
			return out, fmt.Errorf("exit status %d: %s", code, errs)
		}
		return out, nil
	}}
}

// cmdProblem is `problem KIND [PATTERN]`. It waits until the status has such a problem, and prints
// its summary and its advice.
func cmdProblem(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: problem KIND [PATTERN]")
	}
	p := administrator(ts).Problem(args[0], append(args, "")[1])
	fmt.Fprintf(ts.Stdout(), "%s\n%s\n", p.What, p.Next)
}

// cmdFollow is `follow [CHOICE...]`. It runs the commands that the previous command has advised on
// its standard output or standard error, and prints their output. See advice.Choose.
func cmdFollow(ts *testscript.TestScript, neg bool, choices []string) {
	if neg {
		ts.Fatalf("usage: follow [COMMAND | NAME=VALUE]...")
	}
	message := ts.ReadFile("stdout") + ts.ReadFile("stderr")
	fmt.Fprint(ts.Stdout(), administrator(ts).Follow(message, choices...))
}

// cmdHealthy is `healthy [KIND...]`. It waits until the cluster has no problem except of those kinds.
func cmdHealthy(ts *testscript.TestScript, neg bool, tolerated []string) {
	if neg {
		ts.Fatalf("usage: healthy [KIND...]")
	}
	administrator(ts).Healthy(tolerated...)
}
