// @ts-check
// Writes CSV for spreadsheets.

/** @typedef {string | number | undefined} Cell */

// Excel takes 32,767 characters in a cell. It would read the rest as further cells, which could be formulas.
export const maxCellLength = 32_000;

export const byteOrderMark = '\ufeff'; // without it, Excel does not read UTF-8

const beginsAsText = /^[\p{L}{[]/u;
const isConvertedWord = /^(true|false)\s*$|^(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[\s./-]*\d/i;

// textCell protects users' text with an apostrophe where a spreadsheet could take it for a formula, a number or a date.
// Text that begins with an apostrophe gets another, so that a program can always remove the first.
export function textCell(text = '') {
  if (text.length > maxCellLength) text = text.slice(0, maxCellLength).toWellFormed() + '…';
  const isSafe = beginsAsText.test(text) && !isConvertedWord.test(text);
  return isSafe || text === '' ? text : `'${text}`;
}

/** @param {Cell} cell */
const quote = (cell = '') => typeof cell === 'number' ? cell : `"${cell.replaceAll('"', '""')}"`;

/** @type {(cells: Cell[], separator: string) => string} */
export const csvRow = (cells, separator) => cells.map(quote).join(separator) + '\r\n';
