package cron

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The positions of the fields that have other spellings.
const (
	hourField    = 1
	dayField     = 2
	monthField   = 3
	weekdayField = 4
)

var (
	synonyms = map[string]string{"@midnight": "@daily", "@annually": "@yearly"}
	word     = regexp.MustCompile(`[A-Za-z]{3,}`)
	span     = regexp.MustCompile(`^(\d{1,2})-(\d{1,2})(?:/([1-9]\d?))?$`)
)

// Normalize rewrites the spellings of other schedulers in the syntax of Parse: @midnight, full names
// of days and months, ? for any day, and ranges that wrap around, such as FRI-MON. Coordinators of
// every version parse the stored result. An expression that Parse accepts is returned unchanged.
func Normalize(expr string) string {
	if _, err := Parse(expr, time.UTC, ""); err == nil || len(expr) > maxLength {
		return expr
	}
	alias := strings.ToLower(strings.TrimSpace(expr))
	if other, ok := synonyms[alias]; ok {
		alias = other
	}
	if _, ok := aliases[alias]; ok {
		return alias
	}
	parts := strings.Fields(expr)
	if len(parts) != len(fields) {
		return expr
	}
	for i, part := range parts {
		switch {
		case part == "?" && (i == dayField || i == weekdayField):
			parts[i] = "*"
		case i == hourField || i == monthField || i == weekdayField:
			items := strings.Split(word.ReplaceAllStringFunc(part, func(name string) string { return number(name, i) }), ",")
			for k, item := range items {
				items[k] = unwrap(item, i)
			}
			parts[i] = strings.Join(items, ",")
		}
	}
	return strings.Join(parts, " ")
}

// number replaces the name of a month or weekday, or its first three or more letters, by its number.
func number(name string, field int) string {
	f := fields[field]
	for n := int(f.low); n < int(f.low+f.size); n++ {
		full := ""
		switch field {
		case monthField:
			full = time.Month(n).String()
		case weekdayField:
			full = time.Weekday(n).String()
		}
		if strings.HasPrefix(strings.ToLower(full), strings.ToLower(name)) {
			return strconv.Itoa(n)
		}
	}
	return name
}

// unwrap lists the values of a range that ends before it starts, such as the hours 22-2.
func unwrap(item string, field int) string {
	m := span.FindStringSubmatch(item)
	if m == nil {
		return item
	}
	from, _ := strconv.Atoi(m[1])
	to, _ := strconv.Atoi(m[2])
	step, _ := strconv.Atoi(m[3])
	low, size := int(fields[field].low), int(fields[field].size)
	if from <= to || to < low || from >= low+size {
		return item
	}
	var values []string
	for n := from; n <= to+size; n += max(step, 1) {
		values = append(values, strconv.Itoa(low+(n-low)%size))
	}
	return strings.Join(values, ",")
}
