import Base
import Messages
import RPC

extension ErasureOrder {
  /// The size limit of an order. A receipt repeats the order, and one message must hold both.
  public static let maximumBytes = 256 << 10

  /// The value of `lifts` that stands for all erasures which an import has brought.
  public static let imported = UInt64.max

  /// Names the erasure that this order lifts.
  public var liftedErasure: String {
    lifts == Self.imported ? "each imported erasure" : "erasure \(lifts)"
  }

  /// The bytes that the certificate authority signs to confirm this order to erase data for good: a
  /// fixed prefix, and the encoded order without its signature.
  public var signedBytes: [UInt8] {
    var unsigned = self
    unsigned.signature = []
    return Array("sfmedir-erasure-1\n".utf8) + unsigned.encoded()
  }

  public func isSigned(byAuthorityOf bulletin: Bulletin) -> Bool {
    bulletin.authorityCertificates.contains { $0.publicKey.isValid(signature, for: signedBytes) }
  }

  /// Whether the order has fields that the programs of level 1 would drop.
  public var needsLevelTwo: Bool { !patients.isEmpty || lifts != 0 || !dueDigest.isEmpty }

  /// Whether the order lifts all of an earlier one.
  public var liftsWhole: Bool { lifts != 0 && admittedStudies.isEmpty }
}

extension Erasure {
  /// Whether masters have refused the order, or a restore has undone it.
  public var isVoid: Bool { outcome?.isRefused == true }
}

extension [Erasure] {
  /// The numbers of the orders that officers have lifted as a whole.
  public var liftedNumbers: Set<UInt64> {
    Set(compactMap { $0.order?.liftsWhole == true && !$0.isVoid ? $0.order?.lifts : nil })
  }

  /// The erasures that restored masters must repeat if they lack them. Unknown shadows belong to
  /// the later time, so an order for those is not repeated.
  public var lasting: [Erasure] {
    let lifted = liftedNumbers
    return filter { erasure in
      guard let order = erasure.order else { return false }
      return !erasure.isVoid && !order.unknownShadows && !lifted.contains(order.number)
    }
  }
}
