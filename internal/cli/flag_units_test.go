package cli

import (
	"cmp"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
)

// These patterns recognize the flags for sizes and durations by their names and descriptions.
var (
	sizeFlagRE     = regexp.MustCompile(`(?i)^\S*(size|bytes|bandwidth) |^\S+ size of|[0-9][KMGT]iB`)
	durationFlagRE = regexp.MustCompile(`(?i)^\S*(timeout|ttl|interval) |how long|\b(of|in) seconds|time between|interval between|\b[0-9]+[smhd]\b`)
)

// unitsReadByCommand has the command lines for the flags whose text is parsed when the command runs.
var unitsReadByCommand = []string{
	"bucket create bkt main:/ --object-lock --retention=governance:TIME", "bucket set bkt --retention=governance:TIME",
	"backup add b i /d --bandwidth=SIZE", "backup set b --bandwidth=SIZE",
	"events --since=TIME",
	"image bench i --block-size=SIZE", "image bench i --span=SIZE", "image create i --size=SIZE", "image resize i SIZE", "image limit i --bandwidth=SIZE",
	"image import - i --format raw --size=SIZE",
	"key create k --admin --expires=TIME", "key set k --expires=TIME",
	"lock hold l --timeout=TIME", "lock run l --timeout=TIME -- true",
	"pool create p --repair-bandwidth=SIZE", "pool set p --repair-bandwidth=SIZE",
	"quota set main:/ --bytes=SIZE",
	"scrub set --every=TIME", "scrub set --bandwidth=SIZE",
	"share add s main:/ --time-machine --time-machine-size=SIZE",
	"share set s --time-machine-size=SIZE",
	"snapshot schedule add s main:/ --every=TIME --keep 1y", "snapshot schedule add s main:/ --every 1d --keep=TIME",
	"target lun add 1 i --bandwidth=SIZE", "target lun add 1 i --initiator-bandwidth=SIZE",
	"trash set main --keep=TIME", "trash list main --since=TIME", "trash list main --until=TIME", "trash restore main --since=TIME",
	"trash restore main --until=TIME", "trash empty main --force --since=TIME", "trash empty main --force --until=TIME",
	"volume create v --chunk-size=SIZE", "volume create v --stripe-unit=SIZE",
	"alert silence all TIME",
}

// sameParser maps the commands that parse their flags only after connecting to a command with the same code.
var sameParser = map[string]string{"target lun set": "target lun add", "volume set": "volume create"}

func TestEverySizeAndDurationFlagAcceptsUnits(t *testing.T) {
	eachFlag(func(command string, f *pflag.Flag) {
		kind, text, values := f.Value.Type(), f.Name+" "+f.Usage, []string{"7d", "1d 12h", "90m"}
		switch {
		case kind == "bool":
			return
		case kind == "duration", kind == "time", durationFlagRE.MatchString(text):
		case sizeFlagRE.MatchString(text):
			values = []string{"4Ki", "1 GiB"}
		default:
			return
		}
		if strings.HasPrefix(kind, "string") && !slices.ContainsFunc(unitsReadByCommand, func(line string) bool {
			return strings.HasPrefix(line, cmp.Or(sameParser[command], command)+" ") && strings.Contains(line, "--"+f.Name+"=")
		}) {
			t.Errorf("%s --%s takes a size or a duration: add it to unitsReadByCommand", command, f.Name)
		}
		for _, value := range values {
			if err := f.Value.Set(value); err != nil {
				t.Errorf("%s --%s %s: %v", command, f.Name, value, err)
			}
		}
	})
}

// A command that accepts its arguments then reads the client file, which does not exist.
func TestCommandsParseSizesAndDurationsWithUnits(t *testing.T) {
	absent := t.TempDir() + "/absent.toml"
	accepts := func(line, size, duration string) (bool, string) {
		var said strings.Builder
		line = strings.NewReplacer("SIZE", size, "TIME", duration).Replace(line)
		Main(t.Context(), append([]string{"ashlar", "--cluster", absent}, strings.Fields(line)...), command.Stdio{Out: io.Discard, Err: &said})
		return strings.Contains(said.String(), absent), said.String()
	}
	for _, line := range unitsReadByCommand {
		if ok, said := accepts(line, "1Mi", "7d"); !ok {
			t.Errorf("%s: %s", line, said)
		}
		if ok, _ := accepts(line, "1Qi", "7q"); ok {
			t.Errorf("%s connects to the cluster before it checks the value", line)
		}
	}
}
