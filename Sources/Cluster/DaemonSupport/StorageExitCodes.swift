import Base
import SegmentStore

extension DiskError: ExitStatusConvertible {
  public var exitStatus: ExitStatus { .inputOutput }
}

/// Damaged data is not an error of the program, and a restart does not repair it.
extension SegmentStoreError: ExitStatusConvertible {
  public var exitStatus: ExitStatus {
    switch self {
    case .disk, .unsupportedVersion, .identityLost, .readOnly, .damaged: .inputOutput
    case .alreadyOpen, .overloaded, .closed, .threadUnavailable: .unavailable
    case .invalidConfiguration: .configuration
    case .invalidKeySize, .payloadTooLarge: .internalError
    }
  }
}
