import Enrollment
import Messages

extension ModelRecordReply {
  /// The label keeps the signature from being valid for other data.
  private var signedBytes: [UInt8] { Array("SFMedIR/model-record/1".utf8) + record }

  public init(_ record: [UInt8], signedBy authority: SigningKey) {
    self.init(record: record)
    signature = authority.signature(for: signedBytes)
  }

  /// The record's bytes; nil unless one of the authorities has signed them.
  public func verified(by authorities: [Certificate]) -> [UInt8]? {
    authorities.contains { $0.publicKey.isValid(signature, for: signedBytes) } ? record : nil
  }
}
