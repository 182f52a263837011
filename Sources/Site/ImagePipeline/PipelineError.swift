import Cases
import Enrollment
import Keys
import Messages
import PictureReading
import RPC
import Similarity

/// An error that says why a file cannot be stored, or why a stored file cannot be opened.
public enum PipelineError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The file cannot be decoded. Nothing was stored.
  case undecodable(Unreadable)
  /// The file or its encrypted form is larger than the limit.
  case fileTooLarge(sizeBytes: UInt64, maximumBytes: Int)
  /// A file's name or one of its labels is not allowed, for example because it is too long.
  case unusableLabels(String)
  /// A UID of the file could not be used in requests. Nothing was stored.
  case unusableUID(String)
  /// This node lacks a version of a key. Version 0 means that it lacks every version.
  case keyMissing(KeyName, version: UInt32)
  /// Stored data cannot be decrypted, because their authentication failed. Either the bytes were
  /// changed, or they were encrypted under another key than this node has. AES-GCM cannot
  /// distinguish these cases. In both, this copy of the file is lost.
  case sealBroken(String)
  /// The masters' record of the object is invalid.
  case malformedRecord(String)
  /// The masters could not restore a file's encrypted metadata from the shadows of its object.
  case objectUnreadable
  /// The record or file belongs to another owner or identifier than the masters claim.
  case foreignRecord(String)
  /// The decrypted file does not have the digest that its owner sealed.
  case digestMismatch
  /// The file is a summary picture of similar cases that SFMedIR itself has made. It shows other
  /// patients, so it is never stored.
  case ownAnswer

  public var description: String {
    switch self {
    case .undecodable(let verdict): verdict.rpcError.message
    case .fileTooLarge(let size, let maximum):
      "the file has \(size) bytes; the limit is \(maximum)"
    case .unusableLabels(let why), .unusableUID(let why): why
    case .keyMissing(let name, 0): "this node has no key \(name)"
    case .keyMissing(let name, let version): "this node has no key \(KeyID(name, version))"
    case .sealBroken(let what):
      "authentication of \(what) failed: the data were changed, or this node's K_QIE is not "
        + "the key that wrapped them"
    case .malformedRecord(let why): "the object's record is invalid: \(why)"
    case .foreignRecord(let why): "the master returned the record of another file: \(why)"
    case .objectUnreadable: "too few shadows of its object can be read now"
    case .ownAnswer: "it is an answer of SFMedIR, which is never stored"
    case .digestMismatch: "the decrypted file is not the one that its owner stored"
    }
  }
}

extension PipelineError: RPCErrorConvertible {
  public var rpcError: RPCError {
    switch self {
    case .undecodable(let verdict): verdict.rpcError
    case .fileTooLarge: RPCError(.fileTooLarge, description)
    case .unusableLabels: RPCError(.unusableLabels, description)
    case .unusableUID: RPCError(.damagedObject, description)
    case .keyMissing: RPCError(.keyMissing, description)
    case .sealBroken: RPCError(.sealBroken, description)
    case .malformedRecord: RPCError(.malformedRecord, description)
    case .foreignRecord: RPCError(.foreignRecord, description)
    case .objectUnreadable: RPCError(.notEnoughShadows, description)
    case .ownAnswer: RPCError(.ownAnswer, description)
    case .digestMismatch: RPCError(.digestMismatch, description)
    }
  }
}

extension HashModelError: RPCErrorConvertible {
  public var rpcError: RPCError { RPCError(.noModel, description) }
}

extension [Label] {
  /// Checks that the labels can be stored, and throws ``PipelineError/unusableLabels(_:)`` if not.
  package func checkInPipeline() throws(PipelineError) {
    do { try check() } catch { throw .unusableLabels(error.description) }
  }
}
