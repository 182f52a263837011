import Base
import Enrollment
import Messages

/// A receipt that an officer has saved, from which a restore learns of an erasure
/// (docs/runbooks/restore.md).
package struct SavedReceipt: Sendable {
  /// The heading of the lines with the encoded order.
  static let orderHeading = "The signed order, for 'sfmedir restore --receipt':"
  static let title = "SFMedIR erasure receipt "
  package static let maximumBytes = 32 << 20

  private let text: [UInt8]
  private let signature: [UInt8]

  /// - Parameter signature: the signature of the text, or empty. A receipt that has its signed
  ///   order needs none.
  package init(text: [UInt8], signature: [UInt8]) {
    self.text = text
    self.signature = signature
  }

  /// Returns the part of a receipt that has an encoded order.
  package static func section(of order: ErasureOrder) -> String {
    let bytes = order.encoded()
    let lines = stride(from: 0, to: bytes.count, by: 36).map {
      "  \(Array(bytes[$0...].prefix(36)).hex)\n"
    }
    return "\n\(orderHeading)\n" + lines.joined()
  }

  /// Returns the text of a receipt without the encoded order, which tells a reader nothing.
  package static func readablePart(of text: String) -> Substring {
    text[..<(text.firstRange(of: "\n" + orderHeading)?.lowerBound ?? text.endIndex)]
  }

  /// Returns the receipt's orders, or nil unless `isSigned` confirms each order or the whole text.
  /// The receipt of a long list has none, because they are in a file of their own.
  func orders(isSigned: (_ bytes: [UInt8], _ signature: [UInt8]) -> Bool) -> [ErasureOrder]? {
    let lines = String(decoding: text, as: UTF8.self).split(whereSeparator: \.isNewline)
    func items(after place: Int?) -> [[Substring]] {
      lines.dropFirst(place.map { $0 + 1 } ?? lines.count).prefix { $0.hasPrefix("  ") }
        .map { $0.split(separator: " ") }
    }
    var orders: [ErasureOrder] = []
    for place in lines.indices where lines[place] == Self.orderHeading {
      guard let bytes = [UInt8](hex: items(after: place).joined().joined()),
        let order = try? ErasureOrder(decoding: bytes), isSigned(order.signedBytes, order.signature)
      else { return nil }
      orders.append(order)
    }
    if !orders.isEmpty { return orders }
    // The first release wrote receipts without their orders.
    func value(_ start: String) -> String? {
      lines.first { $0.hasPrefix(start) }.map {
        String($0.dropFirst(start.count).drop { $0 == " " })
      }
    }
    guard isSigned(text, signature), let number = value(Self.title).flatMap({ UInt64($0) }),
      let site = value("Site:")
    else { return nil }
    if value("Reason:") != nil { return [] }
    let erased = items(after: lines.firstIndex { $0.hasPrefix("Erased,") })
    return [
      ErasureOrder(
        number: number, site: site,
        subjectIDs: erased.filter { $0.count == 2 }.compactMap { [UInt8](hex: String($0[1])) },
        wholeSite: erased.contains { $0.starts(with: ["all", "files"]) },
        orderedAtMilliseconds: number, signers: value("Signed by:") ?? "")
    ]
  }
}
