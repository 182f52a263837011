extension StringProtocol {
  /// The text without the blanks and invisible characters that copying leaves at its ends.
  public var withoutOuterBlanks: String {
    func isBlank(_ scalar: Unicode.Scalar) -> Bool {
      if (0x21..<0x7F).contains(scalar.value) { return false }
      return scalar.properties.isWhitespace || scalar.properties.generalCategory == .format
    }
    guard unicodeScalars.first.map(isBlank) == true || unicodeScalars.last.map(isBlank) == true
    else { return String(self) }
    var rest = Substring(self).unicodeScalars.drop(while: isBlank)
    while let last = rest.last, isBlank(last) { rest = rest.dropLast() }
    return String(Substring(rest))
  }
}
