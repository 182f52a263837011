import ArgumentParser
import Base
import DevCluster
import Enrollment
import Terminal

struct ModelFetchCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "fetch",
    abstract: "Get the pretrained encoder, which lets searches know any kind of picture.",
    discussion: """
      Downloads a model from the Hugging Face hub, or from the mirror in HF_ENDPOINT, checks its \
      SHA-256, and converts it. Without a network, name a folder with its config.json and \
      model.safetensors. The model must have the layout of DINOv2 or of a plain ViT.

      'sfmedir dev up' finds the default file by itself. In a real cluster, set 'encoder' in the \
      configuration of owners and users (docs/change-the-model.md).

      EXAMPLE
        sfmedir admin model fetch
        sfmedir admin model fetch google/vit-base-patch16-224 --out vit.safetensors

      JSON: one line {"type":"encoder"} with path, name, version, size_bytes.

      Exit codes: 0 done; 65 wrong digest or invalid model; 66 no such folder; 69 the download \
      failed.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Argument(help: "A name on the hub, or a folder.", completion: .directory)
  var source = EncoderSource.standardName

  @Option(
    help: ArgumentHelp(
      "The file to write (default: ~/.cache/sfmedir/encoder.safetensors).", valueName: "file"))
  var out: String?

  @Option(
    help: ArgumentHelp(
      "The digest of model.safetensors (default: the published one).", valueName: "hex"))
  var sha256: String?

  func execute(_ output: Output) async throws -> ExitStatus {
    let path = out ?? EncoderSource.cachedPath
    let model = try await EncoderSource.fetch(source, digest: sha256, to: path, output)
    output.emit([
      "type": "encoder", "path": .string(path), "name": .string(model.configuration.name),
      "version": .string(model.version), "size_bytes": JSONValue(model.file.count),
    ])
    let sizes = model.configuration
    output.print(
      "encoder \(printable(sizes.name)): \(sizes.layers) layers of width \(sizes.width),"
        + " \(sizes.multiplyAdds / 1_000_000) million multiply-adds for a picture")
    output.print(
      "\(printable(path)): version \(model.version.prefix(16)),"
        + " \(Units.bytes(UInt64(model.file.count)))"
    )
    return .success
  }
}
