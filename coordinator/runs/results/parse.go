package results

import "github.com/slipway-ci/slipway/shared/runs/testreport"

// parseJUnit is testreport.ParseJUnit with this package's released type.
func parseJUnit(data []byte, add func(Test) error) (emptySuites []string, _ error) {
	return testreport.ParseJUnit(data, func(t testreport.Test) error {
		return add(Test{
			Suite: t.Suite, Name: t.Name, Result: t.Result, Seconds: t.Seconds, Message: t.Message, Details: t.Details,
			File: t.File, Line: t.Line, SuiteFile: t.SuiteFile, Flaky: t.Flaky, occurrence: t.Occurrence,
		})
	})
}

// parseCheckstyle is testreport.ParseCheckstyle with this package's released type.
func parseCheckstyle(data []byte, add func(Annotation) error) error {
	return testreport.ParseCheckstyle(data, func(f testreport.Finding) error {
		return add(Annotation{Level: f.Level, File: f.File, Line: f.Line, Column: f.Column, Rule: f.Rule, Message: f.Message})
	})
}
