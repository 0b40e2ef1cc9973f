columns:
- ill
- age
- sex
- weight
- marker
- days
- died
complete:
- ill
- age
- sex
data: patients
name: risk
purpose: Risk factors of an illness
refresh: '2027-01-01'
researchers:
- analyst
- student
subset: age >= 32
until: '2999-12-31'
