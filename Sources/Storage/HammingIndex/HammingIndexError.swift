/// Why a ``HammingIndex`` rejects a code.
public enum HammingIndexError: Error, Sendable, Equatable, CustomStringConvertible {
  /// The code has bits set beyond the index's code length.
  case codeTooLong(code: UInt64, bitCount: Int)

  public var description: String {
    switch self {
    case .codeTooLong(let code, let bitCount):
      "The code \(String(code, radix: 16)) has more than the \(bitCount) bits of the index."
    }
  }
}
