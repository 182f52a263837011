import ArgumentParser
import Base
import DevCluster
import HashTraining
import ModelCommands
import Processes
import Similarity
import Terminal

struct BenchSearchCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "search",
    abstract: "Measure the quality and speed of the similarity search, without a cluster.",
    discussion: """
      DIR has a folder for each data set, each with manifest.csv. All pictures form the database, \
      and the test pictures are the queries. Pictures of one group belong to one patient.

      EXAMPLE
        sfmedir bench search --data pictures/ --json

      JSON: one line {"type":"search"} with pictures, queries, self_first, changed_top10, \
      other_kind_share, same_class_share and by_code_same_class_share (tumour MRI, ten other \
      patients), region_top10, region_top10_without_box, unknown_auroc, query_ms_1m, \
      open_seconds_1m, median_distance, changed_distance; kinds has for each kind of picture name, \
      queries, same_class, by_code, chance, other_kind.

      Exit codes: 0 done; 65 invalid pictures or model; 66 no such folder.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(
    help: ArgumentHelp("The folder with the data sets.", valueName: "dir"), completion: .directory)
  var data: String

  @Option(help: ArgumentHelp("The model (default: as for 'dev up').", valueName: "file"))
  var model: String?

  @Option(
    help: ArgumentHelp(
      "The list of classes (default: classes.json in the model's folder).", valueName: "file"))
  var classes: String?

  @Option(
    help: ArgumentHelp(
      "Classes to treat as unknown, for unknown_auroc.", valueName: "class"))
  var unknown = ["hand X-ray", "knee X-ray"]

  /// The kind of picture for `same_class_share`.
  private static let judgedKind = "tumour MRI"

  func execute(_ output: Output) async throws -> ExitStatus {
    output.warnOfDebugBuild()
    do {
      return try await ComputeThread.run { try measure(output) }
    } catch {
      throw CommandFailure(model: error)
    }
  }

  private func measure(_ output: Output) throws -> ExitStatus {
    let path = try DefaultModel.find(
      option: model, executableDirectory: ChildProcess.programFolder)
    let codeSpace = try CodeSpace(path: classes ?? "\(Files.parent(of: path))/classes.json")
    let network = try HashModel(path: path)
    let folder = try PictureFolder(directory: data, split: .group, seed: 1, codeSpace: codeSpace)
    let evaluation = try SearchEvaluation(
      folder, codeSpace: codeSpace, model: network, isCancelled: { Interruption.happened })
    let regions = try RegionEvaluation(model: network, isCancelled: { Interruption.happened })
    let auroc = try KnownPictures.auroc(
      folder: folder, codeSpace: codeSpace, unknown: Set(unknown),
      isCancelled: { Interruption.happened })
    let speed = SearchSpeed()
    let judged = evaluation.kinds.first { $0.name == Self.judgedKind }
    let figures: [(key: String, text: String, value: Double)] = [
      ("self_first", "stored pictures that are their own first result", evaluation.selfFirst),
      (
        "changed_top10", "changed copies with the original among ten results",
        evaluation.changedInTopTen
      ),
      (
        "other_kind_share", "pictures of another kind among ten results",
        evaluation.otherKindShare
      ),
      (
        "same_class_share", "same class among ten other patients, \(Self.judgedKind)",
        judged?.sameClass ?? 0
      ),
      ("by_code_same_class_share", "the same with codes only", judged?.sameClassByCode ?? 0),
      ("region_top10", "small findings found by a marked region", regions.byRegion),
      ("region_top10_without_box", "the same without the region", regions.byWhole),
      ("unknown_auroc", "recognition of unknown kinds (AUROC)", auroc),
      (
        "query_ms_1m", "milliseconds to rank a million pictures, one core",
        speed.queryMilliseconds
      ),
      ("open_seconds_1m", "seconds to open a million descriptors, one core", speed.openSeconds),
    ]
    var line: JSONObject = [
      "type": "search", "model": .string(path), "pictures": JSONValue(evaluation.pictures),
      "queries": JSONValue(evaluation.queries),
      "median_distance": JSONValue(evaluation.medianDistance),
      "changed_distance": JSONValue(evaluation.changedDistance),
    ]
    for figure in figures { line[figure.key] = JSONValue(figure.value) }
    line["kinds"] = .array(evaluation.kinds.map { .object(Self.object($0)) })
    output.emit(BenchContext.added(to: line))
    var table = Table([.init("what"), .init("figure", .right)])
    for figure in figures { table.add([figure.text, Units.fixed(figure.value, digits: 3)]) }
    output.print(table)
    output.print()
    output.print(Self.table(evaluation.kinds))
    return .success
  }

  private static func object(_ kind: SearchEvaluation.Kind) -> JSONObject {
    [
      "name": .string(kind.name), "queries": JSONValue(kind.queries),
      "same_class": JSONValue(kind.sameClass), "by_code": JSONValue(kind.sameClassByCode),
      "chance": JSONValue(kind.sameClassByChance), "other_kind": JSONValue(kind.otherKind),
    ]
  }

  private static func table(_ kinds: [SearchEvaluation.Kind]) -> Table {
    var table = Table([
      .init("kind"), .init("queries", .right), .init("same class", .right),
      .init("by code", .right), .init("chance", .right), .init("other kind", .right),
    ])
    for kind in kinds {
      let shares = [kind.sameClass, kind.sameClassByCode, kind.sameClassByChance, kind.otherKind]
      table.add([kind.name, "\(kind.queries)"] + shares.map { Units.fixed($0, digits: 3) })
    }
    return table
  }
}
