import Base
import Messages
import RPC

/// One code of a search, and how its distances rank among those of other code spaces.
package struct CodeQuery: Sendable {
  package typealias Rank = (translated: Int, distance: Int)

  package let code: MaskedCode
  /// Pictures with a code in one of these spaces are compared there instead.
  let preferredSpaces: Set<String>
  /// Invariant: one number for each distance from 0 to the code's length. They do not fall.
  private let translation: [Int]

  package func rank(of distance: Int) -> Rank { (translation[distance], distance) }

  package static func all(in request: SearchImagesRequest) throws(RPCError) -> [CodeQuery] {
    guard request.translations.count <= request.codes.count else {
      throw RPCError(.invalidArgument, "a search has more translations than codes")
    }
    let spaces = request.codes.map(\.codeSpace)
    var queries: [CodeQuery] = []
    for code in request.codes {
      try RecordRules.check(code)
      let bits = Int(code.bits)
      var numbers = (0...bits).map { 65535 * $0 / bits }
      if let given = request.translations.first(where: { $0.codeSpace == code.codeSpace }) {
        numbers = (0...bits).map { Int(UInt16(bigEndian: given.values, at: 2 * $0) ?? 0) }
        guard given.values.count == 2 * numbers.count, numbers == numbers.sorted() else {
          throw RPCError(
            .invalidArgument, "a translation needs \(numbers.count) numbers that do not fall")
        }
      }
      let preferred = Set(spaces.prefix { $0 != code.codeSpace })
      queries.append(CodeQuery(code: code, preferredSpaces: preferred, translation: numbers))
    }
    return queries
  }
}
