import Foundation

/// A word of a text, in the form in which words are compared.
public struct Word: Sendable {
  /// The normalized word: in Unicode's compatibility decomposition, with folded case, and without
  /// accents.
  public let text: String
  /// The word's bytes in the UTF-8 of the text.
  let range: Range<Int>
  /// Whether the word is one character of a script that puts no spaces between words.
  let isCharacter: Bool

  private static let maximumBytes = 64

  /// Splits a text into words: runs of letters, marks and digits (Unicode's categories L, M and N).
  ///
  /// In scripts without spaces each character is a word, and a search compares their sequence. A
  /// dictionary is not used, because it could split a medical term differently in a sentence and
  /// alone.
  public static func all(in text: String) -> [Word] {
    let bytes = Array(text.utf8)
    var words: [Word] = []
    var start = 0
    var end = 0
    var run = Kind.separator
    func finish() {
      if run != .separator, case let folded = fold(bytes[start..<end]), !folded.isEmpty {
        words.append(Word(text: folded, range: start..<end, isCharacter: run == .character))
      }
      start = end
    }
    for scalar in text.unicodeScalars {
      if case let kind = Kind(scalar), kind != .mark, kind != run || kind == .character {
        finish()
        run = kind
      }
      end += UTF8.width(scalar)
    }
    finish()
    return words
  }

  var hasDigit: Bool { text.utf8.contains { (0x30...0x39).contains($0) } }

  private static func fold(_ bytes: ArraySlice<UInt8>) -> String {
    if bytes.allSatisfy({ $0 < 0x80 }) {
      let kept = bytes.prefix(maximumBytes)
      return String(unsafeUninitializedCapacity: kept.count) { buffer in
        // The bit 0x20 makes a letter lowercase. Digits have it already.
        for (at, byte) in kept.enumerated() { buffer[at] = byte | 0x20 }
        return kept.count
      }
    }
    // Conversion to capitals unites ß with ss, and the two forms of sigma and of the Turkish i.
    let plain = String(decoding: bytes.prefix(4 * maximumBytes), as: UTF8.self)
      .decomposedStringWithCompatibilityMapping.lowercased().uppercased().lowercased()
    var folded = ""
    for scalar in plain.unicodeScalars where folded.utf8.count < maximumBytes {
      if Kind(scalar) != .separator, !isOptional(scalar) { folded.unicodeScalars.append(scalar) }
    }
    return folded
  }

  /// Whether comparisons ignore the scalar: an accent, a vowel sign of Hebrew or Arabic, or an
  /// invisible character.
  private static func isOptional(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0x300...0x36F, 0x591...0x5C7, 0x640, 0x64B...0x65F: true
    default: scalar.properties.isDefaultIgnorableCodePoint
    }
  }

  private enum Kind {
    case separator, letter, character
    /// A mark, which belongs to the character before it.
    case mark

    init(_ scalar: Unicode.Scalar) {
      switch scalar.value {
      case 0x30...0x39, 0x41...0x5A, 0x61...0x7A: self = .letter
      case ..<0x80, 0x200B: self = .separator
      // The vowels and final consonants of decomposed Hangul, and the voicing of narrow Katakana.
      case 0x1160...0x11FF, 0xFF9E, 0xFF9F: self = .mark
      default:
        switch scalar.properties.generalCategory {
        case .nonspacingMark, .spacingMark, .enclosingMark, .format: self = .mark
        case .uppercaseLetter, .lowercaseLetter, .titlecaseLetter, .decimalNumber, .letterNumber,
          .otherNumber:
          self = .letter
        case .otherLetter, .modifierLetter: self = Self.hasNoSpaces(scalar) ? .character : .letter
        default: self = .separator
        }
      }
    }

    /// Whether the scalar is Thai, Lao, Myanmar, Khmer, Kana, Han or Hangul. Korean has spaces, but
    /// attaches its particles to words.
    private static func hasNoSpaces(_ scalar: Unicode.Scalar) -> Bool {
      switch scalar.value {
      case 0xE00...0xEFF, 0x1000...0x109F, 0x1100...0x115F, 0x1780...0x17FF, 0x3005...0x31FF,
        0xAC00...0xD7A3, 0xFF66...0xFF9D:
        true
      default: scalar.properties.isIdeographic
      }
    }
  }
}
