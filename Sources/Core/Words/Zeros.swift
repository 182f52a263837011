extension Passage {
  /// Whether words are only the number zero, with or without a unit, as "0.0 mm" and "0/12" are.
  func isZero(_ cell: Range<Int>) -> Bool {
    let first = cell.lowerBound
    if cell.count == 2, words[first].text == "0", words[first + 1].hasDigit,
      text(of: cell).contains("/")
    {
      return true
    }
    guard words[first].text.first == "0" || meanings[first].isIn(.zero) else { return false }
    return cell.allSatisfy { at in
      // A unit may follow without a blank.
      let rest = words[at].text.drop { $0 == "0" }
      return rest.isEmpty || meanings[at].isIn(.zero) || units.contains(String(rest))
    }
  }

  /// Returns the words of a name that the answer zero denies: all of "nodule count", but only the
  /// measure of "fracture displacement" and "growth of the nodule".
  func measured(in name: Range<Int>) -> Range<Int> {
    let end = name.upperBound
    let start = name.last { meanings[$0].isIn(.with) }.map { $0 + 1 } ?? name.lowerBound
    guard let finding = (start..<end).last(where: { meanings[$0].isFinding }) else {
      // "BI-RADS: 0" names a class.
      return meanings[end - 1].isIn(.takesALetter) ? end..<end : start..<end
    }
    func isMeasure(_ at: Int) -> Bool {
      let meaning = meanings[at]
      return !meaning.isIn(.amounts) && !meaning.isIn(.fillers) && !meaning.isConjunction
        && !meaning.statesNothing && meaning.ownSynonyms.isEmpty && !words[at].hasDigit
        && !units.contains(words[at].text)
    }
    if (finding + 1..<end).contains(where: isMeasure) { return finding + 1..<end }
    let link = (start..<finding).dropFirst().first { meanings[$0].isIn(.fillers) }
    if let link, isMeasure(link - 1) { return start..<link }
    return start..<end
  }
}

/// The symbols of the units in which zero means nothing. They are the same in all languages.
private let units: Set = ["mm", "cm", "mm2", "cm2", "mm3", "cm3", "ml", "cc", "l", "x"]
