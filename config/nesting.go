package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

const (
	// maxDepth limits the nesting of a file. HCL parses and evaluates by recursion, with kilobytes of stack for each level.
	maxDepth = 100
	// loopDepth is the number of levels that a "for" counts as, since each nested loop multiplies the work.
	loopDepth = 20
)

func tooDeep(line int) error {
	return fmt.Errorf("line %d exceeds the limit of %d nested blocks, brackets, templates and operators: "+
		"look for a missing or misplaced closing bracket, or write the value plainly", line, maxDepth)
}

var hugeExponent = regexp.MustCompile(`[eE][-+]?0*[1-9][0-9]{3}`)

// checkExponent refuses a number like 1e99999999, all of whose digits HCL would write out for a setting that takes text.
func checkExponent(number string) error {
	if hugeExponent.MatchString(number) {
		return fmt.Errorf("the number %.40s has an exponent above the limit of 999: if it is text, put it in quotes", number)
	}
	return nil
}

// checkJSONDepth returns an error if parsing src could recurse too deeply, or meet a huge number.
func checkJSONDepth(src []byte) error {
	dec := json.NewDecoder(bytes.NewReader(src))
	dec.UseNumber()
	line := func() int { return 1 + bytes.Count(src[:dec.InputOffset()], []byte("\n")) }
	for depth := 0; depth <= maxDepth; {
		token, err := dec.Token()
		if err != nil {
			// HCL explains a syntax error better. But it reads on, and may take every further bracket for a level.
			rest := src[dec.InputOffset():]
			if bytes.Count(rest, []byte("["))+bytes.Count(rest, []byte("{")) > maxDepth {
				return fmt.Errorf("line %d is not valid JSON: %w", line(), err)
			}
			return nil
		}
		if number, ok := token.(json.Number); ok {
			if err := checkExponent(number.String()); err != nil {
				return fmt.Errorf("line %d: %w", line(), err)
			}
		}
		switch token {
		case json.Delim('['), json.Delim('{'):
			depth++
		case json.Delim(']'), json.Delim('}'):
			depth--
		}
	}
	return tooDeep(line())
}

// checkHCLDepth returns an error if parsing or evaluating src could recurse too deeply, or meet a huge number.
// HCL's lexer does not recurse.
func checkHCLDepth(src []byte) error {
	tokens, diags := hclsyntax.LexConfig(src, "", hcl.InitialPos)
	tokens = withoutComments(tokens)
	n := nesting{{isBlock: true, hasLines: true}}
	previous := hclsyntax.TokenNewline
	for i, token := range tokens[:len(tokens)-1] { // the last is the end of the file
		if token.Type == hclsyntax.TokenNumberLit {
			if err := checkExponent(string(token.Bytes)); err != nil {
				return fmt.Errorf("line %d: %w", token.Range.Start.Line, err)
			}
		}
		n.advance(previous, token, tokens[i+1].Type)
		if previous != hclsyntax.TokenTemplateControl || token.Type != hclsyntax.TokenNewline { // a directive's keyword may be on the next line
			previous = token.Type
		}
		if n.innermost().depth() <= maxDepth {
			continue
		}
		if diags.HasErrors() { // after a missing quote, the text of strings looks like operators
			return fmt.Errorf("line %d: %s: %s", diags[0].Subject.Start.Line, diags[0].Summary, diags[0].Detail)
		}
		return tooDeep(token.Range.Start.Line)
	}
	return nil
}

// withoutComments removes the comments from tokens, in place. A comment that ends its line leaves the line end.
func withoutComments(tokens hclsyntax.Tokens) hclsyntax.Tokens {
	kept := tokens[:0]
	for _, token := range tokens {
		if token.Type == hclsyntax.TokenComment && bytes.HasSuffix(token.Bytes, []byte("\n")) {
			token.Type = hclsyntax.TokenNewline
		}
		if token.Type != hclsyntax.TokenComment {
			kept = append(kept, token)
		}
	}
	return kept
}

// closerOf maps each token that opens a scope to the one that closes it.
var closerOf = map[hclsyntax.TokenType]hclsyntax.TokenType{
	hclsyntax.TokenOBrace:          hclsyntax.TokenCBrace,
	hclsyntax.TokenOBrack:          hclsyntax.TokenCBrack,
	hclsyntax.TokenOParen:          hclsyntax.TokenCParen,
	hclsyntax.TokenOQuote:          hclsyntax.TokenCQuote,
	hclsyntax.TokenOHeredoc:        hclsyntax.TokenCHeredoc,
	hclsyntax.TokenTemplateInterp:  hclsyntax.TokenTemplateSeqEnd,
	hclsyntax.TokenTemplateControl: hclsyntax.TokenTemplateSeqEnd,
}

// scope is the file, or the text between a pair of brackets or quotes.
type scope struct {
	closer     hclsyntax.TokenType
	base       int   // the depth at which each item begins
	operators  int   // in the current item; each is a level of the syntax tree
	directives []int // in a template: the base before each open "if" and "for"
	hasLines   bool  // a line end separates items, as a comma does
	isBlock    bool  // the file, or a block of several lines
}

func (s *scope) depth() int { return s.base + s.operators }

// applyDirective follows the keyword after "%{" in the template s.
func (s *scope) applyDirective(keyword string) {
	switch keyword {
	case "if":
		s.directives = append(s.directives, s.base)
		s.base++
	case "for":
		s.directives = append(s.directives, s.base)
		s.base += loopDepth
	case "endif", "endfor":
		if last := len(s.directives) - 1; last >= 0 {
			s.base = s.directives[last]
			s.directives = s.directives[:last]
		}
	}
}

// nesting has the open scopes, beginning with the file.
type nesting []scope

func (n *nesting) innermost() *scope { return &(*n)[len(*n)-1] }

// advance follows one token, which stands between tokens of the types previous and next.
func (n *nesting) advance(previous hclsyntax.TokenType, token hclsyntax.Token, next hclsyntax.TokenType) {
	s := n.innermost()
	if closer, ok := closerOf[token.Type]; ok {
		isBrace := token.Type == hclsyntax.TokenOBrace
		followsName := s.isBlock && (previous == hclsyntax.TokenIdent || previous == hclsyntax.TokenCQuote)
		isBlock := isBrace && followsName && next == hclsyntax.TokenNewline
		*n = append(*n, scope{closer: closer, base: s.depth() + 1, hasLines: isBrace, isBlock: isBlock})
		return
	}
	switch token.Type {
	case s.closer:
		if len(*n) == 1 || s.isBlock && previous != hclsyntax.TokenNewline {
			return // the parser skips a misplaced brace, and stays in the block
		}
		*n = (*n)[:len(*n)-1]
		if token.Type == hclsyntax.TokenCBrack { // it may be an index, as in a[0][0]
			n.innermost().operators++
		}
	case hclsyntax.TokenComma:
		s.operators = 0
	case hclsyntax.TokenNewline:
		if s.hasLines {
			s.operators = 0
		}
	case hclsyntax.TokenIdent:
		if previous == hclsyntax.TokenTemplateControl {
			(*n)[len(*n)-2].applyDirective(string(token.Bytes))
		} else if string(token.Bytes) == "for" && !s.isBlock {
			s.base += loopDepth
			s.hasLines = false
		}
	case hclsyntax.TokenPlus, hclsyntax.TokenMinus, hclsyntax.TokenStar, hclsyntax.TokenSlash, hclsyntax.TokenPercent,
		hclsyntax.TokenEqualOp, hclsyntax.TokenNotEqual, hclsyntax.TokenLessThan, hclsyntax.TokenLessThanEq,
		hclsyntax.TokenGreaterThan, hclsyntax.TokenGreaterThanEq, hclsyntax.TokenAnd, hclsyntax.TokenOr,
		hclsyntax.TokenBang, hclsyntax.TokenQuestion, hclsyntax.TokenDot:
		s.operators++
	}
}
