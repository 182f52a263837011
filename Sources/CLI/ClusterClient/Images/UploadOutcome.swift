import ImagePipeline
import Messages
import Terminal

/// What has become of a file of an upload, or of a file in an archive.
package struct UploadOutcome: Sendable {
  package enum Result: Sendable {
    case stored(StoreReply)
    /// The file was not sent.
    case alreadyStored(StoreReply)
    /// Another file of this upload with the same bytes is stored.
    case duplicate(of: String)
    /// A file in a folder with another format, such as a program or a DICOMDIR.
    case notAnImage(String)
    case failed(CommandFailure)
    /// The upload stopped before this file.
    case notTried
  }

  package let item: UploadItem
  package let result: Result

  /// The owner's answer if it has the file now.
  package var stored: StoreReply? {
    switch result {
    case .stored(let reply), .alreadyStored(let reply): reply.dropped.isEmpty ? reply : nil
    case .duplicate, .notAnImage, .failed, .notTried: nil
    }
  }

  var hasFailed: Bool {
    if case .failed = result { true } else { false }
  }
}

extension UploadItem {
  /// A file that a person has named must be stored.
  func skipped(_ why: String) -> UploadOutcome.Result {
    isNamed ? refused(why, advice: FolderRule.advice) : .notAnImage(why)
  }

  func refused(_ why: String, advice: String) -> UploadOutcome.Result {
    .failed(.notAnImage(path, why, advice: "it was not stored; \(advice)"))
  }

  func failed(_ error: any Error) -> UploadOutcome.Result {
    var failure = CommandFailure(error, during: "storing \(printable(path))")
    if failure.isUndecodableImage { failure.advice = "it was not stored; \(FolderRule.advice)" }
    return .failed(failure)
  }
}
