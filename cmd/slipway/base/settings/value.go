package settings

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/spec"
)

// parse reads one value from text, in place of what the field holds.
func parse(v reflect.Value, text string) error {
	switch v.Kind() {
	case reflect.Slice:
		var list []string
		for item := range strings.SplitSeq(text, ",") {
			if item = strings.TrimSpace(item); item != "" {
				list = append(list, item)
			}
		}
		v.Set(reflect.ValueOf(list))
		return nil
	case reflect.Map:
		m := reflect.MakeMap(v.Type())
		for item := range strings.SplitSeq(text, ",") {
			if strings.TrimSpace(item) == "" {
				continue
			}
			name, value, ok := strings.Cut(item, "=")
			if !ok {
				return fmt.Errorf("%q must look like name=value,name=value", text)
			}
			e := reflect.New(v.Type().Elem()).Elem()
			if err := scalar(e, strings.TrimSpace(value)); err != nil {
				return err
			}
			m.SetMapIndex(reflect.ValueOf(strings.TrimSpace(name)), e)
		}
		v.Set(m)
		return nil
	default:
		return scalar(v, text)
	}
}

// scalar reads a value that is neither a list nor a map.
func scalar(v reflect.Value, text string) error {
	switch {
	case v.Type() == durationType:
		d, err := spec.ParseDuration(text)
		if err != nil || d < 0 {
			return fmt.Errorf("%q is not a duration: it must look like 90s, 20m, 1h30m or 7d", text)
		}
		v.SetInt(int64(d))
	case v.Type() == reflect.TypeFor[Size]():
		n, err := spec.ParseSize(text)
		if err != nil {
			return fmt.Errorf("%q is not a size: it must look like 512Mi, 8Gi or 2GB", text)
		}
		v.SetInt(n)
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool:
		if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
			return fmt.Errorf("%q must be true or false", text)
		}
		v.SetBool(strings.EqualFold(text, "true"))
	case v.Kind() == reflect.Int:
		n, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("%q must be a whole number", text)
		}
		v.SetInt(int64(n))
	case v.Kind() == reflect.Float64:
		f, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
			return fmt.Errorf("%q must be a number", text)
		}
		v.SetFloat(f)
	default:
		return errors.New("no setting may be of type " + v.Type().String())
	}
	return nil
}

// Millis reads cores, as 2, 0.5 or 500m, in thousandths; nothing is 0.
func Millis(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	num, milli := strings.CutSuffix(text, "m")
	f, err := strconv.ParseFloat(num, 64)
	if !milli {
		f *= 1000
	}
	if err != nil || !(f >= 1 && f <= 1e6) {
		return 0, fmt.Errorf("%q is not a number of cores: it must look like 2, 0.5 or 500m", text)
	}
	return int64(math.Round(f)), nil
}
