package config

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// longUnits are the units that time.ParseDuration lacks, longest first.
var longUnits = []struct {
	letter string
	length time.Duration
}{{"y", 365 * day}, {"w", 7 * day}, {"d", day}}

// splitNumberRE matches a space between two numbers.
var splitNumberRE = regexp.MustCompile(`[0-9.]\s+[0-9.]`)

// monthsRE matches a unit "M" that does not follow hours, as it does in "1H30M".
var monthsRE = regexp.MustCompile(`^[^hH]*M($|[^S])`)

// ParseDuration reads a duration such as "500ms", "1h30m", "7d" or "1d 12h". It accepts what
// time.ParseDuration accepts, and also days (d), weeks (w) and years of 365 days (y). Units may be
// uppercase, but "6M" is refused because it often means months.
func ParseDuration(text string) (time.Duration, error) {
	invalid := fmt.Errorf("%q is not a valid duration: use a number with the unit ms, s, m (minutes), h, d, w or y, such as 30s or 7d", text)
	if splitNumberRE.MatchString(text) || monthsRE.MatchString(text) {
		return 0, invalid
	}
	rest := strings.Join(strings.Fields(strings.ToLower(text)), "")
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	} else if rest == "" || strings.ContainsAny(rest, "+-") {
		return 0, invalid
	}
	var long float64
	for _, u := range longUnits {
		number, after, found := strings.Cut(rest, u.letter)
		if !found {
			continue
		}
		n, err := strconv.ParseFloat(number, 64)
		if err != nil || strings.Trim(number, "0123456789.") != "" {
			return 0, invalid
		}
		long, rest = long+n*float64(u.length), after
	}
	short, err := time.ParseDuration("0s" + rest)
	if err != nil || rest != "" && !strings.ContainsAny(rest[:1], "0123456789.") {
		return 0, invalid
	}
	if long+float64(short) >= math.MaxInt64 {
		return 0, fmt.Errorf("the duration %q is %w: the limit is 292 years", text, ErrTooLarge)
	}
	return time.Duration(long) + short, nil
}
