import ArgumentParser
import DeepHash
import HashTraining

/// The steps and radii that an attack accepts, in 255ths.
package let pixelChanges = 0.001...255.0

struct LearningOptions: ParsableArguments, Sendable {
  @Option(help: "Pictures in a batch.") var batch = 32
  @Option(help: "Optimizer: adamw or sgd.") var optimizer = Optimizer.Kind.adamW
  @Option(help: "Highest learning rate.") var rate = 2e-3
  @Option(help: "Highest learning rate of adversarial training (default: --rate).")
  var adversarialRate: Double?
  @Option(help: "Learning rate schedule: cosine, steps or constant.") var schedule =
    LearningRateSchedule.Shape.cosine
  @Option(help: ArgumentHelp("Epochs until the highest rate.", valueName: "epochs")) var warmUp =
    1.0
  @Option(help: "Weight decay of kernels and matrices.") var weightDecay = 0.05
  @Option(help: "Largest gradient norm.") var clip = 5.0
  @Option(help: "Probability of skipping the last block.") var dropPath = 0.05
  @Option(help: "Decay of the parameters' moving average; 0 disables it.") var averageDecay = 0.0
  @Option(help: "Initial layer scale.") var layerScale = 0.5

  func validate() throws {
    guard (2...4096).contains(batch) else { throw ValidationError("--batch must be 2 to 4096") }
    guard rate > 0, rate <= 10, (adversarialRate ?? 1) > 0, (adversarialRate ?? 1) <= 10 else {
      throw ValidationError("--rate and --adversarial-rate must be above 0 and at most 10")
    }
    guard (0...1).contains(weightDecay), (1e-6...1e6).contains(clip), (0..<1).contains(dropPath),
      (0..<1).contains(averageDecay), (0...1e6).contains(warmUp), (1e-9...10).contains(layerScale)
    else {
      throw ValidationError(
        "--weight-decay must be 0 to 1, --drop-path and --average-decay below 1, --warm-up 0 "
          + "to 1000000, --clip and --layer-scale above 0"
      )
    }
  }

  func apply(to recipe: inout TrainingRecipe) {
    recipe.batchSize = batch
    recipe.optimizer = optimizer
    recipe.schedule.rate = rate
    recipe.schedule.shape = schedule
    recipe.schedule.warmUpEpochs = warmUp
    recipe.weightDecay = weightDecay
    recipe.clipNorm = clip
    recipe.dropPath = dropPath
    recipe.averageDecay = averageDecay
  }

  var description: String {
    "--batch \(batch) --optimizer \(optimizer.rawValue) --rate \(rate) "
      + "--adversarial-rate \(adversarialRate ?? rate) --schedule \(schedule.rawValue) "
      + "--warm-up \(warmUp) --weight-decay \(weightDecay) --clip \(clip) --drop-path \(dropPath) "
      + "--average-decay \(averageDecay) --layer-scale \(layerScale)"
  }
}

/// Options for the losses, and for the attacks in adversarial training.
struct LossOptions: ParsableArguments, Sendable {
  @Option(help: "Loss L_ori: pairwise or central.") var loss = HashLoss.Original.pairwise
  @Option(help: "Loss L_adl: mainstay or central.") var adversarialLoss = HashLoss.Adversarial
    .mainstay
  @Option(help: "Weight of L_adl.") var lambda = 1.0
  @Option(help: "Weight of L_quant.") var phi = 1e-4
  @Option(help: "Weight of L_bit.") var chi = 0.1
  @Option(help: "Class codes: refreshed, frozen or equidistant; with --classes always codewords.")
  var classCodes = TrainingRecipe.ClassCodeRule.refreshed
  @Option(help: "Class codes of adversarial training (default: --class-codes).")
  var adversarialClassCodes: TrainingRecipe.ClassCodeRule?
  @Option(help: ArgumentHelp("First epochs, with equidistant class codes.", valueName: "epochs"))
  var warmEpochs = 4
  @Option(help: "Steps of each attack in training.") var attackSteps = 3
  @Option(help: ArgumentHelp("Size of an attack step.", valueName: "255ths")) var attackStepSize =
    4.0
  @Option(help: ArgumentHelp("Largest change of a pixel value.", valueName: "255ths"))
  var attackRadius = 8.0

  func validate() throws {
    guard [lambda, phi, chi].allSatisfy((0...1e6).contains), (0...1_000_000).contains(warmEpochs)
    else {
      throw ValidationError("--lambda, --phi, --chi and --warm-epochs must be 0 or more")
    }
    guard (1...1000).contains(attackSteps), pixelChanges.contains(attackStepSize),
      pixelChanges.contains(attackRadius)
    else {
      throw ValidationError(
        "--attack-steps must be 1 to 1000, --attack-step-size and --attack-radius 0.001 to 255")
    }
  }

  var attack: HashAttack {
    var attack = HashAttack()
    attack.steps = attackSteps
    attack.stepSize = Float(attackStepSize / 255)
    attack.radius = Float(attackRadius / 255)
    return attack
  }

  func apply(to recipe: inout TrainingRecipe) {
    recipe.loss.original = loss
    recipe.loss.adversarial = adversarialLoss
    recipe.loss.lambda = lambda
    recipe.loss.phi = phi
    recipe.loss.chi = chi
    recipe.classCodes = classCodes
    recipe.warmEpochs = warmEpochs
  }

  var description: String {
    "--loss \(loss.rawValue) --adversarial-loss \(adversarialLoss.rawValue) --lambda \(lambda) "
      + "--phi \(phi) --chi \(chi) --class-codes \(classCodes.rawValue) "
      + "--adversarial-class-codes \((adversarialClassCodes ?? classCodes).rawValue) "
      + "--warm-epochs \(warmEpochs) --attack-steps \(attackSteps) "
      + "--attack-step-size \(attackStepSize) --attack-radius \(attackRadius)"
  }
}

struct ViewOptions: ParsableArguments, Sendable {
  @Flag(help: "Do not mirror pictures, if left and right differ as in the abdomen.")
  var noFlip = false
  @Option(help: ArgumentHelp("Largest rotation.", valueName: "degrees")) var rotation = 12.0
  @Option(help: ArgumentHelp("Largest shift, as a share of the side.", valueName: "share"))
  var shift = 0.08
  @Option(help: ArgumentHelp("Largest change of size.", valueName: "share")) var zoom = 0.10
  @Option(help: ArgumentHelp("Largest change of contrast.", valueName: "share")) var contrast = 0.20
  @Option(help: ArgumentHelp("Largest change of brightness.", valueName: "share"))
  var brightness = 0.05

  func validate() throws {
    guard (0...180).contains(rotation), (0...1).contains(shift), (0..<1).contains(zoom),
      (0...1).contains(contrast), (0...1).contains(brightness)
    else { throw ValidationError("--rotation must be 0 to 180, the other changes 0 to 1") }
  }

  func apply(to recipe: inout TrainingRecipe) {
    recipe.augmentation.flips = !noFlip
    recipe.augmentation.rotationDegrees = rotation
    recipe.augmentation.shift = shift
    recipe.augmentation.scale = zoom
    recipe.augmentation.contrast = contrast
    recipe.augmentation.brightness = brightness
  }

  var description: String {
    "\(noFlip ? "--no-flip " : "")--rotation \(rotation) --shift \(shift) --zoom \(zoom) "
      + "--contrast \(contrast) --brightness \(brightness)"
  }
}

struct ProximityOption: ParsableArguments, Sendable {
  @Option(
    name: .customLong("proximity"),
    help: ArgumentHelp(
      "FedProx: penalty for moving away from the round's initial model.", valueName: "mu"))
  var mu = 0.0

  func validate() throws {
    guard (0...1e6).contains(mu) else { throw ValidationError("--proximity must be 0 or more") }
  }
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
  @OptionGroup var proximity: ProximityOption
  @Option(help: ArgumentHelp("Momentum of the clients' mean updates.", valueName: "share"))
  var serverMomentum = 0.0
  @Option(
    help: ArgumentHelp(
      "Do not train on this share of the patients; real members hold out 0.1.", valueName: "share"))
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
      fraction == 1 && localEpochs == 1 && !unweighted && labelSkew == nil && proximity.mu == 0
      && serverMomentum == 0
    guard clients > 1 || isPlain else {
      throw ValidationError(
        "--fraction, --local-epochs, --unweighted, --label-skew, --proximity and "
          + "--server-momentum require --clients above 1"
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
      + " --proximity \(proximity.mu) --server-momentum \(serverMomentum) --hold-out \(holdOut)"
  }
}
