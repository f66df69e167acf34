package cli

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/test/harness/advice"
)

// variable stands for a part of a message that is known only at run time.
const variable = "VARIABLE"

var formatVerb = regexp.MustCompile(`%(\[\d+\])?[-+#.\d]*[sdqvwx]`)

// messageOf returns the text of a string literal or a concatenation, and whether it has a literal.
func messageOf(e ast.Expr) (text string, literal bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return formatVerb.ReplaceAllString(s, variable), true
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			x, xLiteral := messageOf(e.X)
			y, yLiteral := messageOf(e.Y)
			return x + y, xLiteral || yLiteral
		}
	}
	return variable, false
}

// eachMessage calls visit with every string in the product's source.
func eachMessage(t *testing.T, visit func(at token.Position, message string)) {
	fset := token.NewFileSet()
	walk := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			return err
		}
		operands := map[ast.Node]bool{}
		ast.Inspect(file, func(n ast.Node) bool {
			if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
				operands[sum.X], operands[sum.Y] = true, true
			}
			if e, ok := n.(ast.Expr); ok && !operands[n] {
				if message, literal := messageOf(e); literal {
					visit(fset.Position(n.Pos()), message)
				}
			}
			return true
		})
		return nil
	}
	for _, dir := range []string{"admin", "client", "internal"} {
		if err := filepath.WalkDir(filepath.Join("..", "..", dir), walk); err != nil {
			t.Fatal(err)
		}
	}
}

// checkCommand returns why a quoted command would be refused as wrong usage. A command without
// arguments passes, and so does a last flag without its value, because messages also refer to
// commands and flags by name.
func checkCommand(root *cobra.Command, command string) error {
	c, rest, err := root.Find(singleDashJSON(advice.Arguments(command)))
	if err != nil || c.DisableFlagParsing {
		return err
	}
	if c.HasSubCommands() && len(rest) > 0 && strings.Contains(rest[0], variable) {
		return nil // The name of the subcommand is not known.
	}
	c.InitDefaultHelpFlag()
	flags := pflag.NewFlagSet(c.Name(), pflag.ContinueOnError)
	flags.AddFlagSet(c.Flags())
	flags.AddFlagSet(c.InheritedFlags())
	ignoreValue := func(*pflag.Flag, string) error { return nil }
	if err := flags.ParseAll(rest, ignoreValue); err != nil && flags.ParseAll(append(rest, variable), ignoreValue) != nil {
		return err
	}
	args := flags.Args()
	// An ellipsis stands for any arguments, and those after -- belong to another program.
	if len(args) == 0 || strings.HasSuffix(command, "..") || flags.ArgsLenAtDash() >= 0 {
		return nil
	}
	if last := len(args) - 1; args[last] == variable && c.ValidateArgs(args[:last]) == nil {
		return nil // The last part may be a flag.
	}
	return c.ValidateArgs(args)
}

func commandTree() *cobra.Command {
	root := NewRoot(command.NewInvocation(command.Stdio{}))
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	return root
}

func TestEveryCommandThatAMessageQuotesExists(t *testing.T) {
	root, checked := commandTree(), 0
	eachMessage(t, func(at token.Position, message string) {
		// An unindented line that starts with the program's name is a sentence or a label.
		message = strings.ReplaceAll("\n"+message, "\nashlar ", "\nAshlar ")
		for _, command := range advice.Commands(message) {
			checked++
			if err := checkCommand(root, command); err != nil {
				t.Errorf("%s: `%s`: %v", at, command, err)
			}
		}
	})
	if checked < 500 {
		t.Errorf("only %d commands were found in the source", checked)
	}
}

func TestAQuotedCommandMustFitTheCommandTree(t *testing.T) {
	for command, want := range map[string]string{
		"ashlar disk remove --force 3":   "<nil>",
		"ashlar pool set --repair-after": "<nil>",
		"ashlar disk forget 3":           "unknown command",
		"ashlar disk remove 3 --now":     "unknown flag",
		"ashlar disk remove 3 4":         "wrong number of arguments",
		"ashlar node add n4 a:1 b:2":     "wrong number of arguments",
	} {
		if got := fmt.Sprint(checkCommand(commandTree(), command)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}
