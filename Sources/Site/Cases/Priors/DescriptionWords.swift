import Base
import Dicom

/// The words of a scanner's description, for looking them up in lists.
///
/// A list has words in capitals with spaces between them. A word with "*" at its end may be a part
/// of a longer word. Another one must be a whole word, or two neighbours as in "T-1" and "w/o".
package struct DescriptionWords: Sendable {
  typealias Meaning = (value: String, words: String)

  package let all: [String]
  /// The words, and each two neighbours as one.
  private let spellings: Set<String>

  package init(_ text: String) {
    let spelt = text.shortened(toBytes: 256).replacing("+", with: " PLUS ")
      .replacing("2*", with: "2 STAR ")
    all = Vocabulary.words(in: spelt)
    spellings = Set(all + zip(all, all.dropFirst()).map(+))
  }

  var isEmpty: Bool { all.isEmpty }

  func has(_ list: String) -> Bool {
    list.utf8.split(separator: UInt8(ascii: " ")).contains { entry in
      guard entry.last == UInt8(ascii: "*") else {
        return spellings.contains(String(decoding: entry, as: UTF8.self))
      }
      let part = entry.dropLast()
      return all.contains { word in
        word.utf8.indices.contains { word.utf8[$0...].starts(with: part) }
      }
    }
  }

  /// Returns the value of the first list that has one of the words.
  func first(of meanings: some Sequence<Meaning>) -> String? {
    isEmpty ? nil : meanings.first { has($0.words) }?.value
  }

  /// Returns the value of the only list that has one of the words, or nil if several have.
  func sole(of meanings: some Sequence<Meaning>) -> String? {
    let found = isEmpty ? [] : meanings.filter { has($0.words) }
    return found.count == 1 ? found[0].value : nil
  }
}
