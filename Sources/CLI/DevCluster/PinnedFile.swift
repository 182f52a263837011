import Base
import Terminal

/// A published file of a model, of which only one version is accepted.
struct PinnedFile {
  let name: String
  /// The SHA-256 in hexadecimal.
  let digest: String
  let maximumBytes: Int
  /// The file's folder in the hub's repository, with a slash at its end; or empty.
  var hubFolder = ""

  /// Reads or downloads the file, and checks its digest.
  ///
  /// - Parameters:
  ///   - source: a folder, or a name on the hub.
  ///   - example: a valid name, for the error.
  func read(from source: String, like example: String, _ output: Output) async throws -> [UInt8] {
    let bytes =
      Runtime.disk.isDirectory(source)
      ? try Runtime.disk.read("\(source)/\(name)", maximumBytes: maximumBytes)
      : try await download(from: source, like: example, output)
    guard case let actual = sha256(bytes).hex, actual != digest else { return bytes }
    throw CommandFailure(
      .badInput, printable("\(name) of \(source) has the SHA-256 \(actual), not \(digest)"),
      advice: "check the source and HF_ENDPOINT; otherwise the file is damaged or replaced")
  }

  private func download(from source: String, like example: String, _ output: Output) async throws
    -> [UInt8]
  {
    let url = "\(try EncoderSource.hubFolder(of: source, like: example))/\(hubFolder)\(name)"
    output.remark("fetching \(name)")
    let progress = ProgressReporter(output: output)
    progress.start()
    let reason: String
    do {
      let response = try await HubFile.download(url, maximumBytes: maximumBytes, progress: progress)
      await progress.finish()
      if response.isFound { return response.bytes }
      reason = "HTTP status \(response.status)"
    } catch {
      await progress.finish()
      try Task.checkCancellation()
      reason = "\(error)"
    }
    throw CommandFailure(
      .unavailable, printable("cannot download \(name) of \(source): \(reason)"),
      advice: "check the network and HF_ENDPOINT, or name a folder with the file")
  }
}
