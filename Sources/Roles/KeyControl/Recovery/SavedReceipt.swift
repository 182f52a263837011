import Base
import Enrollment
import Messages

/// A receipt that an officer has saved, from which a restore learns of an erasure
/// (docs/runbooks/restore.md).
package struct SavedReceipt: Sendable {
  /// The heading of the lines with the encoded order.
  static let orderHeading = "The signed order, for 'sfmedir restore --receipt':"
  static let title = "SFMedIR erasure receipt "
  package static let maximumBytes = 4 << 20

  private let text: [UInt8]
  private let signature: [UInt8]

  /// - Parameter signature: the signature of the text, or empty. A receipt that has its signed
  ///   order needs none.
  package init(text: [UInt8], signature: [UInt8]) {
    self.text = text
    self.signature = signature
  }

  static func lines(of order: ErasureOrder) -> [String] {
    let bytes = order.encoded()
    return stride(from: 0, to: bytes.count, by: 36).map { Array(bytes[$0...].prefix(36)).hex }
  }

  /// Returns the text of a receipt without the encoded order, which tells a reader nothing.
  package static func readablePart(of text: String) -> Substring {
    text[..<(text.firstRange(of: "\n" + orderHeading)?.lowerBound ?? text.endIndex)]
  }

  /// Returns the receipt's order, or nil unless `isSigned` confirms the order or the whole text.
  func order(isSigned: (_ bytes: [UInt8], _ signature: [UInt8]) -> Bool) -> ErasureOrder? {
    let lines = String(decoding: text, as: UTF8.self).split(whereSeparator: \.isNewline)
    func items(after isHeading: (Substring) -> Bool) -> [[Substring]] {
      lines.drop { !isHeading($0) }.dropFirst().prefix { $0.hasPrefix("  ") }
        .map { $0.split(separator: " ") }
    }
    if case let encoded = items(after: { $0 == Self.orderHeading }), !encoded.isEmpty {
      guard let bytes = [UInt8](hex: encoded.joined().joined()),
        let order = try? ErasureOrder(decoding: bytes), isSigned(order.signedBytes, order.signature)
      else { return nil }
      return order
    }
    // The first release wrote receipts without their orders.
    func value(_ start: String) -> String? {
      lines.first { $0.hasPrefix(start) }.map {
        String($0.dropFirst(start.count).drop { $0 == " " })
      }
    }
    guard isSigned(text, signature), let number = value(Self.title).flatMap({ UInt64($0) }),
      let site = value("Site:")
    else { return nil }
    let erased = items { $0.hasPrefix("Erased,") }
    return ErasureOrder(
      number: number, site: site,
      subjectIDs: erased.filter { $0.count == 2 }.compactMap { [UInt8](hex: String($0[1])) },
      wholeSite: erased.contains { $0.starts(with: ["all", "files"]) },
      orderedAtMilliseconds: number, signers: value("Signed by:") ?? "")
  }
}
