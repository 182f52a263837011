import ArgumentParser
import HashTraining
import Terminal

extension RecipeSettings {
  /// Reads `--rate 0.01`, `--rate=0.01` and `--no-flip`.
  init(options: [String]) throws {
    self.init()
    var rest = options[...]
    while let word = rest.popFirst() {
      let (name, given) = keyAndValue(word).map { ($0.key, Optional($0.value)) } ?? (word, nil)
      guard let setting = Self.all.first(where: { $0.option == name }) else {
        throw ValidationError("Unknown option '\(name)'")
      }
      guard setting.write(&self, given ?? (setting.isFlag ? "true" : rest.popFirst() ?? "")) else {
        throw ValidationError("\(name) must be \(setting.allowed)")
      }
    }
  }

  /// The settings as options of the command line: the reverse of ``init(options:)``.
  var options: String {
    Self.all.compactMap {
      $0.isFlag ? ($0.read(self) == "true" ? $0.option : nil) : "\($0.option) \($0.read(self))"
    }.joined(separator: " ")
  }

  /// Each option with its default.
  static var help: String {
    all.map {
      let start = "  \($0.option) \($0.isFlag ? "" : $0.read(Self()))"
      let words = $0.isFlag || !$0.allowed.contains(" or ") ? "" : "\n      \($0.allowed)"
      return start + String(repeating: " ", count: max(2, 32 - start.count)) + $0.help + words
    }.joined(separator: "\n")
  }
}

extension RecipeSettings.Setting {
  fileprivate var option: String { "--" + key.replacing("_", with: "-") }
  fileprivate var isFlag: Bool { key.hasPrefix("no_") }
}

struct FederationOptions: ParsableArguments, Sendable {
  @Option(help: "Number of clients; 1 disables federation.") var clients = 1
  @Option(help: ArgumentHelp("Share of the clients in each round.", valueName: "share"))
  var fraction = 1.0
  @Option(help: ArgumentHelp("Epochs of each client in a round.", valueName: "epochs"))
  var localEpochs = 1
  @Flag(help: "Weight all clients equally, not by their number of pictures.") var unweighted = false
  @Option(
    help: ArgumentHelp(
      "Distribute classes unevenly (Dirichlet); smaller values are more uneven.", valueName: "alpha"
    ))
  var labelSkew: Double?
  @Option(help: ArgumentHelp("Momentum of the clients' mean updates.", valueName: "share"))
  var serverMomentum = 0.0
  @Option(
    help: ArgumentHelp(
      "Do not train on this share of the patients; real participants hold out 0.1.",
      valueName: "share"))
  var holdOut = 0.0

  func validate() throws {
    guard (1...1000).contains(clients), fraction > 0, fraction <= 1,
      (1...1000).contains(localEpochs)
    else {
      throw ValidationError(
        "--clients and --local-epochs must be 1 to 1000, --fraction above 0 and at most 1")
    }
    guard (1e-6...1e6).contains(labelSkew ?? 1) else {
      throw ValidationError("--label-skew must be above 0")
    }
    guard (0..<1).contains(serverMomentum), (0..<1).contains(holdOut) else {
      throw ValidationError("--server-momentum and --hold-out must be 0 or more, and below 1")
    }
    let isPlain =
      fraction == 1 && localEpochs == 1 && !unweighted && labelSkew == nil
      && serverMomentum == 0
    guard clients > 1 || isPlain else {
      throw ValidationError(
        "--fraction, --local-epochs, --unweighted, --label-skew and --server-momentum "
          + "require --clients above 1"
      )
    }
  }

  func apply(to plan: inout TrainingPlan) {
    plan.clients = clients
    plan.fraction = fraction
    plan.localEpochs = localEpochs
    plan.weighted = !unweighted
    plan.labelSkew = labelSkew
    plan.serverMomentum = serverMomentum
  }

  var description: String {
    "--clients \(clients) --fraction \(fraction) --local-epochs \(localEpochs)"
      + (unweighted ? " --unweighted" : "") + (labelSkew.map { " --label-skew \($0)" } ?? "")
      + " --server-momentum \(serverMomentum) --hold-out \(holdOut)"
  }
}
