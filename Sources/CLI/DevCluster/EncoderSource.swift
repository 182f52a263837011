import Base
import Glibc
import ImageEncoder
import Processes
import Similarity
import Terminal

/// Gets a pretrained encoder from the Hugging Face hub or from a folder.
package enum EncoderSource {
  package static let standardName = "facebook/dinov2-small"
  /// The value of `--encoder` or SFMEDIR_ENCODER that selects no encoder.
  package static let none = "none"
  /// The SHA-256 of the hub's `model.safetensors`. `standardVersion` is that of the converted file.
  private static let standardWeights =
    "ae1e99fcefd534ed978cdeb8326f08030c96e28b7a81ffcbc98a857c84d14be1"
  static let standardVersion =
    "fafded22203fe4c1e10545bdc413aa8a9ea78146b52a1365109d1686142a8e15"
  private static let weights = "model.safetensors"
  private static let settings = ["config.json", "preprocessor_config.json"]
  /// The size limit of the hub's weights. That file has layers that are dropped, and may have a
  /// classifier.
  private static let maximumWeightBytes = 2 * EncoderModel.maximumBytes
  private static let maximumSettingBytes = 4 << 20

  /// The files of a model, as the hub has them.
  private struct ModelFiles {
    var settings: [[UInt8]] = []
    var weights: [UInt8] = []
    /// The SHA-256 that the hub states for the weights.
    var statedDigest: String?
  }

  package static func variable(_ name: String) -> String? {
    getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
  }

  /// The path of the default encoder for embeddings (facebook/dinov2-small): the file of the Debian
  /// package if it exists, or else a path in the cache folder of the system's user.
  package static var standardPath: String {
    let packaged =
      "\(ChildProcess.programFolder.parentFolder)/share/sfmedir/models/encoder.safetensors"
    return Runtime.disk.exists(packaged) ? packaged : cachedPath
  }

  package static var cachedPath: String {
    let cache = variable("XDG_CACHE_HOME") ?? "\(variable("HOME") ?? ".")/.cache"
    return "\(cache)/sfmedir/encoder.safetensors".absolutePath
  }

  /// Returns the absolute path of the encoder that `option` (the value of `--encoder`), or else
  /// SFMEDIR_ENCODER, names. Returns an empty string for "none", and nil if neither is set. Throws
  /// if the file is missing.
  package static func chosenPath(option: String?) throws -> String? {
    guard let named = option ?? variable("SFMEDIR_ENCODER") else { return nil }
    if named == none { return "" }
    guard Runtime.disk.exists(named) else {
      throw CommandFailure(DiskError(.open, named, code: ENOENT), during: "the encoder")
    }
    return named.absolutePath
  }

  /// Downloads the default encoder for embeddings (facebook/dinov2-small) to ``standardPath``,
  /// unless that file exists. A failed download prints a warning instead of throwing.
  package static func provideStandard(_ output: Output) async throws {
    if Runtime.disk.exists(standardPath) { return }
    do { try await fetch(standardName, digest: nil, to: standardPath, output) } catch let failure
      as CommandFailure
    {
      output.remark(failure.message)
      output.remark(
        "continuing without an encoder: searches are less accurate; 'sfmedir admin model "
          + "fetch' gets it"
      )
    }
  }

  /// Reads or downloads a pretrained model, converts it to an encoder, and writes that to `path`.
  ///
  /// `source` is a folder or a name on the Hugging Face hub. `digest` is the SHA-256, in
  /// hexadecimal, that the model's weights must have. If it is nil, a folder is not checked, and a
  /// download is checked against the built-in digest of the default model, or else the hub's, if it
  /// states one.
  @discardableResult
  package static func fetch(
    _ source: String, digest: String?, form: EncoderModel.Form = .shortened, to path: String,
    _ output: Output
  ) async throws -> EncoderModel {
    do {
      try Runtime.disk.createDirectories(path.parentFolder, mode: 0o755)
      let model: EncoderModel
      if Runtime.disk.isDirectory(source) {
        model = try convert(
          read(source), named: source.absolutePath.lastPathPart, digest: digest, form: form)
      } else {
        let files = try await download(source, output)
        let expected = digest ?? (source == standardName ? standardWeights : files.statedDigest)
        if expected == nil {
          output.remark("warning: the hub states no SHA-256; name one with --sha256 to check it")
        }
        model = try convert(files, named: source, digest: expected, form: form)
      }
      let file = try AtomicFile(path, mode: 0o644)
      try file.write(model.file)
      try file.commit(replacing: true)
      return model
    } catch let error as EncoderError {
      throw CommandFailure(.badInput, printable("\(source) cannot be used as an encoder: \(error)"))
    } catch let error as DiskError {
      throw CommandFailure(error)
    }
  }

  private static func read(_ folder: String) throws -> ModelFiles {
    let present = settings.filter { $0 == settings[0] || Runtime.disk.exists("\(folder)/\($0)") }
    return ModelFiles(
      settings: try present.map {
        try Runtime.disk.read("\(folder)/\($0)", maximumBytes: maximumSettingBytes)
      },
      weights: try Runtime.disk.read(
        "\(folder)/\(weights)", maximumBytes: maximumWeightBytes))
  }

  private static func convert(
    _ files: ModelFiles, named name: String, digest: String?, form: EncoderModel.Form
  ) throws
    -> EncoderModel
  {
    let actual = sha256(files.weights).hex
    guard actual == digest?.lowercased() ?? actual else {
      throw CommandFailure(
        .badInput,
        printable("the weights of \(name) have the SHA-256 \(actual), not \(digest ?? "")"),
        advice: "check --sha256 and HF_ENDPOINT; otherwise the file is damaged or was replaced")
    }
    guard actual == standardWeights, form == .shortened else {
      return try EncoderModel(
        name: name, settings: files.settings, weights: files.weights, form: form
      ).calibrated()
    }
    let model = try EncoderModel(
      name: standardName, settings: files.settings, weights: files.weights)
    guard model.version == standardVersion else {
      throw CommandFailure(
        .badInput, "the configuration of \(standardName) differs from the published one")
    }
    return model
  }

  /// Returns the URL of the files of a model on the hub. `example` is a valid name, for the error.
  static func hubFolder(of name: String, like example: String) throws -> String {
    guard
      name.wholeMatch(
        of: /[A-Za-z0-9][\w.\-]{0,48}\/[A-Za-z0-9][\w.\-]{0,48}/.asciiOnlyWordCharacters()) != nil
    else {
      throw CommandFailure(
        .notFound, printable("\(name) is neither a folder nor a name like \(example)"))
    }
    let hub = variable("HF_ENDPOINT") ?? "https://huggingface.co"
    return "\(hub.hasSuffix("/") ? String(hub.dropLast()) : hub)/\(name)/resolve/main"
  }

  private static func download(_ name: String, _ output: Output) async throws -> ModelFiles {
    let folder = try hubFolder(of: name, like: standardName)
    output.remark("fetching the encoder \(name)")
    var files = ModelFiles()
    for file in settings + [weights] {
      func failure(_ reason: String) -> CommandFailure {
        CommandFailure(
          .unavailable, printable("cannot download \(file) of \(name): \(reason)"),
          advice: "check the network and HF_ENDPOINT, or name a folder with the model's files")
      }
      let progress = file == weights ? ProgressReporter(output: output) : nil
      progress?.start()
      let response: HubFile
      do {
        response = try await HubFile.download(
          "\(folder)/\(file)",
          maximumBytes: file == weights ? maximumWeightBytes : maximumSettingBytes,
          progress: progress)
      } catch {
        await progress?.finish()
        try Task.checkCancellation()
        throw failure("\(error)")
      }
      await progress?.finish()
      if file == settings[1], response.status == 404 { continue }
      guard response.isFound else { throw failure("HTTP status \(response.status)") }
      if file == weights {
        files.weights = response.bytes
        files.statedDigest = response.statedDigest
      } else {
        files.settings.append(response.bytes)
      }
    }
    return files
  }
}
