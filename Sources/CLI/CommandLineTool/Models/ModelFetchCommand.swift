import ArgumentParser
import Base
import DevCluster
import Enrollment
import Inference
import Terminal

struct ModelFetchCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "fetch",
    abstract: "Get a pretrained model: the encoder, the text detector or the sentence model.",
    discussion: """
      Downloads a model from the Hugging Face hub, or from the mirror in HF_ENDPOINT, checks its \
      SHA-256, and converts it. Without a network, name a folder with its config.json and \
      model.safetensors. The model must have the layout of DINOv2 or of a plain ViT.

      It then runs at 224 pixels with three quarters of its layers, which suits models of \
      photographs. With --as-published it keeps all layers, and the size, scaling and \
      normalisation of its preprocessor_config.json. Use that for a medical model.

      A URL names a model on your own inference server, such as Triton, KServe or MLServer. The \
      file then has only its address and its fingerprint. That server sees the pixels of all key \
      slices and queries, so it needs https://, except on this machine.

      'sfmedir dev up' finds the default file by itself. In a real cluster, set 'encoder' in the \
      configuration of owners and users, also for single modalities \
      (docs/operate/change-the-model.md).

      With --text-detector it gets the two ONNX files of PP-OCRv4 instead, from the hub or a \
      folder, and checks their SHA-256. 'sfmedir dev up' finds them by itself, or in the folder \
      that SFMEDIR_TEXT_DETECTOR names. In a real cluster, set 'text_detector' in the \
      configuration of owners (docs/operate/change-the-model.md).

      With --sentences it gets the multilingual model that finds other wording in reports, from \
      the hub (1.1 GB) or a folder. Users read it from the folder of their encoder \
      (docs/operate/change-the-model.md).

      EXAMPLE
        sfmedir admin model fetch
        sfmedir admin model fetch --text-detector
        sfmedir admin model fetch --sentences
        sfmedir admin model fetch google/vit-base-patch16-224 --out vit.safetensors
        sfmedir admin model fetch microsoft/rad-dino --as-published --out chest.safetensors
        sfmedir admin model fetch https://gpu.example/v2/models/chest --out chest.json

      JSON: one line {"type":"encoder"} with path, name, version, size_bytes; or \
      {"type":"text_detector"} with path, version; or {"type":"sentence_model"} with path, name, \
      size_bytes.

      Exit codes: 0 done; 65 wrong digest or invalid model; 66 no such folder; 69 the download \
      failed, or the server does not answer.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Argument(
    help: """
      A name on the hub, a folder, or the URL of a served model (default: \
      \(EncoderSource.standardName)).
      """, completion: .directory)
  var source: String?

  @Flag(help: "Get the text detector (default: \(TextDetectorSource.standardName)).")
  var textDetector = false

  @Flag(help: "Get the sentence model for the search in reports.")
  var sentences = false

  @Option(
    help: ArgumentHelp(
      "The file to write, or the text detector's folder (default: in ~/.cache/sfmedir).",
      valueName: "file"))
  var out: String?

  @Option(
    help: ArgumentHelp(
      "The digest of model.safetensors (default: the published one).", valueName: "hex"))
  var sha256: String?

  @Flag(help: "Keep all layers, and the model's own picture size and normalisation.")
  var asPublished = false

  @Option(help: ArgumentHelp("For a URL: a file with a bearer token.", valueName: "file"))
  var tokenFile: String?

  @Option(help: ArgumentHelp("For a URL: a file with NAME:PASSWORD.", valueName: "file"))
  var passwordFile: String?

  @Option(
    help: ArgumentHelp("For a URL: a client certificate with its key, as PEM.", valueName: "file"))
  var certificateFile: String?

  @Option(help: ArgumentHelp("For a URL: the server's authority, as PEM.", valueName: "file"))
  var authorityFile: String?

  private var access: ServerAccess {
    var access = ServerAccess()
    access.tokenFile = tokenFile?.absolutePath
    access.passwordFile = passwordFile?.absolutePath
    access.certificateFile = certificateFile?.absolutePath
    access.authorityFile = authorityFile?.absolutePath
    return access
  }

  func validate() throws {
    let source = source ?? ""
    if asPublished, textDetector || ServedEncoder.isURL(source) {
      throw ValidationError("--as-published takes neither --text-detector nor a URL")
    }
    // The default file must keep its version, or all stored pictures would be embedded anew.
    if asPublished, out == nil { throw ValidationError("--as-published needs --out") }
    if access != ServerAccess(), !ServedEncoder.isURL(source) {
      throw ValidationError("only a URL takes a token, a password or certificates")
    }
    if tokenFile != nil, passwordFile != nil {
      throw ValidationError("give either --token-file or --password-file")
    }
    if textDetector, sha256 != nil || source.contains("://") {
      throw ValidationError("--text-detector takes neither --sha256 nor a URL")
    }
    if sentences, textDetector || sha256 != nil || source.contains("://") {
      throw ValidationError("--sentences takes neither --text-detector, --sha256 nor a URL")
    }
    guard ServedEncoder.isURL(source) else {
      guard source.contains("://") || source.contains("/v2/models/") else { return }
      throw ValidationError("the URL of a server begins with https:// or http://")
    }
    if out == nil { throw ValidationError("a URL needs --out") }
    if sha256 != nil { throw ValidationError("a URL takes no --sha256") }
  }

  private func fetchTextDetector(_ output: Output) async throws -> ExitStatus {
    let folder = out ?? TextDetectorSource.cachedFolder
    let version = try await TextDetectorSource.fetch(
      source ?? TextDetectorSource.standardName, to: folder, output
    ).version
    output.emit(["type": "text_detector", "path": .string(folder), "version": .string(version)])
    output.print("\(printable(folder)): text detector \(version); owners read it at their start")
    return .success
  }

  private func fetchSentenceModel(_ output: Output) async throws -> ExitStatus {
    let path = out ?? SentenceModelSource.cachedPath
    let (name, size) = try await SentenceModelSource.fetch(
      source ?? SentenceModelSource.standardName, to: path, output)
    output.emit([
      "type": "sentence_model", "path": .string(path), "name": .string(name),
      "size_bytes": JSONValue(size),
    ])
    output.print(
      "\(printable(path)): \(name), \(Units.bytes(UInt64(size))); users read it at their start")
    return .success
  }

  private func describeServer(_ source: String, in path: String, _ output: Output) async throws
    -> ExitStatus
  {
    let server: ServedEncoder
    do {
      server = try await blocking { [access] in
        let earlier = try? Runtime.disk.read(path, maximumBytes: 1 << 16)
        return try ServedEncoder(url: source, access: access, replacing: earlier ?? [])
      }
    } catch let error as InferenceError {
      guard case .unreachable = error else { throw CommandFailure(.badInput, "\(error)") }
      throw CommandFailure(
        .unavailable, printable("\(error)"), advice: "check the URL, and whether the server runs")
    }
    let file = try AtomicFile(path, mode: 0o644)
    try file.write(server.file)
    try file.commit(replacing: true)
    output.emit([
      "type": "encoder", "path": .string(path), "name": .string(server.name),
      "version": .string(server.version), "size_bytes": JSONValue(server.file.count),
    ])
    output.print("encoder \(server.name): takes pictures of \(server.side) x \(server.side) pixels")
    output.print(
      "\(printable(path)): version \(server.version.prefix(16)); name this file as 'encoder' of"
        + " all owners and users")
    return .success
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if textDetector { return try await fetchTextDetector(output) }
    if sentences { return try await fetchSentenceModel(output) }
    let source = source ?? EncoderSource.standardName
    if let out, ServedEncoder.isURL(source) {
      return try await describeServer(source, in: out, output)
    }
    let path = out ?? EncoderSource.cachedPath
    let model = try await EncoderSource.fetch(
      source, digest: sha256, form: asPublished ? .published : .shortened, to: path, output)
    output.emit([
      "type": "encoder", "path": .string(path), "name": .string(model.configuration.name),
      "version": .string(model.version), "size_bytes": JSONValue(model.file.count),
    ])
    let sizes = model.configuration
    output.print(
      "encoder \(printable(sizes.name)): \(sizes.layers) layers of width \(sizes.width),"
        + " \(sizes.multiplyAdds / 1_000_000) million multiply-adds for a picture")
    output.print("it compares \(sizes.input.text)")
    if !asPublished, sizes.name != EncoderSource.standardName {
      output.print("--as-published would keep all its layers and its own picture size")
    }
    output.print(
      "\(printable(path)): version \(model.version.prefix(16)),"
        + " \(Units.bytes(UInt64(model.file.count)))"
    )
    return .success
  }
}
