# The health of FederatedJobs in Argo CD, as a patch for its ConfigMap argocd-cm. See docs/operate/integrations.md.
data:
  resource.customizations.health.fedjob.dev_FederatedJob: |
    local status = obj.status or {}
    local generation = obj.metadata.generation

    local function health(name)
      local message = status.reason or status.phase
      if status.message and status.message ~= "" then
        message = message .. ": " .. status.message
      end
      return {status = name, message = message}
    end

    if status.phase == "Complete" then
      return health("Healthy")
    elseif status.phase == "Failed" then
      return health("Degraded")
    elseif status.phase == "Suspended" and obj.spec.suspend then
      return health("Suspended")
    end
    for _, condition in ipairs(status.conditions or {}) do
      -- The refusal of an earlier spec must not fail the sync that corrects it.
      if condition.type == "Accepted" and condition.status == "False" and condition.observedGeneration == generation then
        return health("Degraded")
      end
    end
    if status.observedGeneration ~= generation then
      return {status = "Progressing", message = "waiting for the fedjob operator"}
    end
    return health("Progressing")
